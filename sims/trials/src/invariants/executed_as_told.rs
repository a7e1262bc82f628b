use std::collections::BTreeMap;

use umbel_sims::__private::Recorded;

use super::{Findings, Invariant};
use crate::observation::{Conclusion, Observation, Step};

pub(crate) const NAME: &str = "executed-as-told";

/// Callers are told the truth about executions. An answered request was executed by the
/// service that answered. A request reported as executed was. A request reported as not executed
/// was not, and never will be.
#[derive(Default)]
pub(super) struct ExecutedAsTold {
    /// The request of each open call.
    open: BTreeMap<String, Call>,
    requests: BTreeMap<String, Request>,
}

struct Call {
    request: String,
    /// True if another call has made the same request.
    is_repeat: bool,
}

/// The history of a request.
#[derive(Default)]
struct Request {
    was_begun: bool,
    /// True if an incarnation has started the execution and has not declined it.
    was_executed: bool,
    was_answered: bool,
    /// True if a caller was told that the request was not executed.
    told_not: bool,
}

impl Request {
    /// Records a step. Returns `false` if it contradicts what a caller was told.
    fn comes(&mut self, step: Step) -> bool {
        self.was_begun = true;
        // An execution that has only started may still be declined.
        let is_executed = matches!(step, Step::Answered | Step::CutOff);
        self.was_executed |= is_executed;
        self.was_answered |= step == Step::Answered;
        !(self.told_not && is_executed)
    }
}

impl Invariant for ExecutedAsTold {
    fn happened(&mut self, what: &Recorded, findings: &mut Findings<'_>) {
        let Some(observation) = Observation::of(&what.record) else { return };
        match observation {
            Observation::Called { call, request, .. } => {
                let is_repeat = call != request;
                if is_repeat {
                    self.requests.entry(request.clone()).or_default().told_not = false;
                }
                self.open.insert(call.clone(), Call { request: request.clone(), is_repeat });
            }
            Observation::Executed { request, life, step } => {
                let is_as_told = self.requests.entry(request.clone()).or_default().comes(*step);
                if !is_as_told {
                    let what = format!("{life} executes {request}, which was told not to be");
                    findings.report(NAME, what);
                }
            }
            Observation::Returned { call, outcome, executed } => {
                let Some(Call { request, is_repeat }) = self.open.remove(call) else { return };
                let known = self.requests.entry(request).or_default();
                let wrong = match (outcome, executed) {
                    (Conclusion::Answered, _) if !known.was_answered => {
                        Some("is answered, and nobody has answered it")
                    }
                    (_, Some(true)) if !known.was_begun => {
                        Some("is told to be executed, and was not")
                    }
                    (_, Some(false)) if !is_repeat && known.was_executed => {
                        Some("is told not to be executed, and was")
                    }
                    _ => None,
                };
                known.told_not |= *executed == Some(false) && !is_repeat;
                if let Some(wrong) = wrong {
                    findings.report(NAME, format!("{call} {wrong}: {outcome:?}"));
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{called, executed, found, returned};
    use super::*;

    #[test]
    fn a_request_executed_although_reported_as_not_executed_is_found_in_either_order() {
        let not = || returned("q", Conclusion::Failed("busy".into()), Some(false));
        let (begun, done) = (executed("q", "s#1", Step::Begun), executed("q", "s#1", Step::CutOff));
        assert_eq!(found::<ExecutedAsTold>(&[called("q", "q", 1), not()]), 0);
        let before = [called("q", "q", 1), begun.clone(), done.clone(), not()];
        assert_eq!(found::<ExecutedAsTold>(&before), 1);
        let after = [called("q", "q", 1), not(), begun.clone(), done];
        assert_eq!(found::<ExecutedAsTold>(&after), 1);
        let declined = executed("q", "s#1", Step::Declined);
        assert_eq!(found::<ExecutedAsTold>(&[called("q", "q", 1), begun, declined, not()]), 0);
    }

    #[test]
    fn a_request_reported_as_executed_that_was_not_is_found() {
        let failed = || returned("q", Conclusion::Failed("no".into()), Some(true));
        assert_eq!(found::<ExecutedAsTold>(&[called("q", "q", 1), failed()]), 1);
        let begun = executed("q", "s#1", Step::Begun);
        assert_eq!(found::<ExecutedAsTold>(&[called("q", "q", 1), begun, failed()]), 0);
    }

    #[test]
    fn an_answer_that_no_service_gave_is_found() {
        let answered = || returned("q", Conclusion::Answered, Some(true));
        let by = |step| executed("q", "s#1", step);
        let given = [called("q", "q", 1), by(Step::Begun), by(Step::Answered), answered()];
        assert_eq!(found::<ExecutedAsTold>(&given), 0);
        let lost = [called("q", "q", 1), by(Step::Begun), by(Step::CutOff), answered()];
        assert_eq!(found::<ExecutedAsTold>(&lost), 1);
    }
}
