//! Accepts connections from other nodes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::__private::task;
use umbel_actors::{Address, TellError};

use crate::context::NodeContext;
use crate::coordinator::{Coordinate, Verdict, is_usual};
use crate::greeting::{self, Admitted, Answer, GreetingError, Path};
use crate::observe::observed::Mismatch;
use crate::protocol::{Hello, Lane, Refusal};
use crate::task::spawn_owned;
use crate::transport::{ByteStream, Connection, Incoming, Listener, TransportError};

/// The pause after the system failed to accept a connection, for example because of too many open
/// files.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Accepts connections until the task is aborted.
///
/// At most `handshakes_max` handshakes run at the same time. When the limit is reached, the oldest
/// handshake of the host that has the most is dropped. Normal handshakes take only milliseconds and
/// are rarely concurrent, so the dropped one most likely belongs to a silent client. A host that
/// floods the listener therefore only displaces its own connections.
pub(crate) async fn run(
    mut listener: Box<dyn Listener>,
    context: Arc<NodeContext>,
    coordinator: Address<Coordinate>,
) {
    let mut running: VecDeque<Running> = VecDeque::new();
    loop {
        let incoming = match listener.accept().await {
            Ok(incoming) => incoming,
            Err(why) => {
                context.refusals.note("accept", &why);
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
        };
        running.retain(|one| !one.task.is_finished());
        if running.len() >= context.config.handshakes_max {
            drop_oldest(&mut running);
            context.refusals.note("busy", &Refusal::Busy);
        }
        let host = host(incoming.from()).to_owned();
        let (context, coordinator) = (context.clone(), coordinator.clone());
        let task = spawn_owned(async move {
            let from = incoming.from().to_owned();
            let deadline = context.config.handshake_deadline;
            let greeted = greet(incoming, &context, &coordinator);
            if tokio::time::timeout(deadline, greeted).await.is_err() {
                context.refusals.note("silent", &format!("{from} took longer than {deadline:?}"));
            }
        });
        running.push_back(Running { task, host });
    }
}

/// Drops the oldest handshake of the host that has the most.
fn drop_oldest(running: &mut VecDeque<Running>) {
    let mut counts = BTreeMap::<&str, usize>::new();
    for one in running.iter() {
        *counts.entry(&one.host).or_default() += 1;
    }
    let most = counts.values().copied().max();
    let oldest = running.iter().position(|one| counts.get(&*one.host).copied() == most);
    if let Some(oldest) = oldest {
        running.remove(oldest);
    }
}

/// Returns an address without its port.
fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// A handshake that is aborted when it is dropped.
struct Running {
    task: AbortOnDropHandle<()>,
    host: String,
}

/// A hello whose connection the coordinator waits for. Ends that wait if the greeting fails, is late or is displaced.
struct Accepted<'a> {
    hello: Option<Hello>,
    coordinator: &'a Address<Coordinate>,
}

impl Drop for Accepted<'_> {
    fn drop(&mut self) {
        if let Some(hello) = self.hello.take()
            && let Err(TellError::Full(notice)) =
                self.coordinator.try_tell(Coordinate::NotOpened(hello))
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            // These tasks are few: the next hellos wait behind them for the same mailbox.
            let coordinator = self.coordinator.clone();
            task::spawn_on(&runtime, Box::pin(async move { drop(coordinator.tell(notice).await) }));
        }
    }
}

async fn greet(incoming: Incoming, context: &NodeContext, coordinator: &Address<Coordinate>) {
    let sensor = incoming.sensor.clone();
    let began = tokio::time::Instant::now();
    let Connection { mut stream, peer, address, proof } = match incoming.handshake().await {
        Ok(connection) => connection,
        Err(why) => {
            let (cause, mismatch) = match &why {
                TransportError::CertificateRefused { .. } => {
                    ("certificate", Some(Mismatch::Certificate))
                }
                TransportError::RefusedByPeer { .. } => {
                    ("our-certificate", Some(Mismatch::Certificate))
                }
                _ => ("tls", None),
            };
            return context.refusals.note_with(cause, mismatch, &why);
        }
    };
    let hello = match greeting::receive_hello(&mut stream).await {
        Ok(hello) => hello,
        Err(why) => {
            return context.refusals.note("greeting", &format!("{peer} at {address}: {why}"));
        }
    };
    let welcome = context.terms().judge_hello(&hello, &peer);
    if welcome.is_ok()
        && let Some(why) = greeting::clock_ahead(context, &hello.node)
    {
        let text = format!("{peer} at {address}: {why}");
        context.refusals.note_with("clock", Some(Mismatch::Clock), &text);
        return answer(stream, Answer::Declined(why)).await;
    }
    let verdict = match welcome {
        Err(refusal) => Err(refusal),
        Ok(welcome) => {
            let asked = coordinator.ask(|reply| Coordinate::Hello(hello.clone(), reply)).await;
            match asked {
                Ok(Verdict::Accepted) => Ok(welcome),
                Ok(Verdict::Refused(refusal)) => Err(refusal),
                // The node is shutting down.
                Err(_) => Err(Refusal::Leaving),
            }
        }
    };
    let mut accepted = Accepted { hello: verdict.is_ok().then(|| hello.clone()), coordinator };
    context.simulate_delay("cluster.acceptor.answer-late").await;
    match verdict {
        Ok(welcome) => {
            let greeted = async {
                greeting::send(&mut stream, &Answer::Welcome(welcome)).await?;
                greeting::introduce(&mut stream).await
            };
            match greeted.await {
                Ok(()) => {}
                // The dialling node closed the connection.
                Err(GreetingError::Broken(_)) => return,
                Err(why) => {
                    return context
                        .refusals
                        .note("greeting", &format!("{peer} at {address}: {why}"));
                }
            }
            let path = Path { sensor, origin: Some(address), fallbacks: 0 };
            let admitted = Admitted { stream, proof, path, began };
            let opened = match hello.lane {
                Lane::Control => Coordinate::ControlOpened(hello, admitted),
                Lane::Data => Coordinate::DataOpened(hello, admitted),
                Lane::Rider => Coordinate::RiderOpened(hello.link, admitted),
                Lane::Bulk => Coordinate::BulkOpened(hello, admitted),
            };
            let _ = coordinator.tell(opened).await;
            accepted.hello = None;
        }
        Err(refusal) => {
            if is_usual(&refusal) {
                tracing::debug!(target: "umbel", %peer, %refusal, "refused");
            } else {
                let peer = format!("{peer} at {address}");
                let text = format!("{peer}: {refusal}");
                context.refusals.note_with(refusal.cause(), mismatch(&refusal, peer), &text);
            }
            answer(stream, Answer::Refused(refusal)).await;
        }
    }
}

/// Returns the mismatch behind a refusal of `peer`, unless the refusal can pass by itself.
fn mismatch(refusal: &Refusal, peer: String) -> Option<Mismatch> {
    Some(match refusal {
        Refusal::WrongCluster { .. } | Refusal::NotYourCertificate { .. } => Mismatch::Certificate,
        Refusal::NameTaken { .. } | Refusal::Fenced { .. } => Mismatch::Name { peer },
        Refusal::Protocol { .. } | Refusal::Codec { .. } => Mismatch::Release,
        Refusal::TooManyPeers { .. } => Mismatch::TooManyPeers,
        _ => return None,
    })
}

/// Sends the reason for a refusal, and closes the connection.
async fn answer(mut stream: Box<dyn ByteStream>, why: Answer) {
    if greeting::send(&mut stream, &why).await.is_ok() {
        let _ = stream.shutdown().await;
    }
}

#[cfg(test)]
mod tests {
    use umbel_actors::System;
    use umbel_actors::testing::TestProbe;

    use super::*;
    use crate::protocol::{CodecId, Held, Incarnation, LinkId, NodeId, VersionRange};

    #[tokio::test(start_paused = true)]
    async fn a_failed_greeting_reaches_a_coordinator_whose_mailbox_is_full() {
        let mut probe = TestProbe::new(&System::builder("test").mailbox_capacity(1).start());
        let hello = Hello {
            protocol: VersionRange { min: 1, max: 1 },
            codec: CodecId(1),
            cluster: "test".parse().unwrap(),
            node: NodeId { name: "a".parse().unwrap(), incarnation: Incarnation(1) },
            listen: None,
            lane: Lane::Control,
            link: LinkId(1),
            held: Held::default(),
        };
        assert!(probe.address().try_tell(Coordinate::Look).is_ok());
        assert!(probe.address().try_tell(Coordinate::Look).is_err());
        drop(Accepted { hello: Some(hello), coordinator: probe.address() });
        probe.recv().await;
        assert!(matches!(probe.recv().await, Some(Coordinate::NotOpened(_))));
    }

    #[tokio::test]
    async fn a_host_that_floods_the_listener_displaces_only_its_own_handshakes() {
        let running = |host: &str| {
            let task = spawn_owned(std::future::pending());
            Running { task, host: host.to_owned() }
        };
        let hosts = ["honest", "flood", "flood", "other", "flood"];
        let mut handshakes: VecDeque<_> = hosts.into_iter().map(running).collect();
        drop_oldest(&mut handshakes);
        drop_oldest(&mut handshakes);
        let left: Vec<_> = handshakes.iter().map(|one| one.host.as_str()).collect();
        assert_eq!(left, ["honest", "other", "flood"]);
        drop_oldest(&mut handshakes);
        assert_eq!(handshakes.len(), 2);
    }

    #[test]
    fn host_returns_the_address_without_its_port() {
        assert_eq!(host("127.0.0.1:80"), "127.0.0.1");
        assert_eq!(host("[::1]:80"), "[::1]");
        assert_eq!(host("memory"), "memory");
    }
}
