//! A request in the form that every server accepts: roles alternate, and names and schemas are plain.

use serde_json::{Map, Value};

use crate::models::concession::{Concession, Concessions};
use crate::models::schema::portable;
use crate::trail::digest;
use crate::{
    About, Answer, Attachment, CachedTokens, ChatMessage, Finish, ModelError, ModelRequest,
    ToolChoice,
};

/// The text between two user messages that are sent as one.
pub(crate) const JOINT: &str = "\n\n[Next message]\n\n";
/// The text of a turn that the model did not answer.
pub(crate) const NO_ANSWER: &str = "(no answer)";
/// The text of a user message that is empty or missing.
pub(crate) const NO_MESSAGE: &str = "(no message)";

/// The input of a protocol.
pub struct Conversation {
    /// The name of the model.
    pub model: String,
    /// The messages. The first one is the user's, and an answer precedes each other one of the user.
    pub messages: Vec<Message>,
    /// The tools.
    pub tools: Vec<Function>,
    /// The choice, with the tool's name on the wire.
    tool_choice: ToolChoice,
    /// Maximum length of the answer.
    pub output_tokens_max: u64,
    /// The fields that the user sets or removes.
    pub parameters: Map<String, Value>,
    pub(crate) concessions: Concessions,
    instructions: String,
    schema: Option<Value>,
    temperature: Option<f64>,
}

/// A message on the wire.
pub enum Message {
    /// The messages of the user between two answers.
    User(Content),
    /// An answer with a text or calls. The arguments of each call are a JSON object.
    Assistant(Answer),
    /// The results of all calls of an answer.
    Results(Vec<Outcome>),
}

/// The content of a message.
pub struct Content {
    /// The text, with that of attached text files.
    pub text: String,
    /// The attachments that are not text.
    pub files: Vec<Attachment>,
}

/// The result of a call.
pub struct Outcome {
    /// The id of the call.
    pub id: String,
    /// The result.
    pub content: Content,
}

/// A tool on the wire.
pub struct Function {
    /// The name, of 1 to 64 letters, digits, `_` and `-`.
    pub name: String,
    /// The description, which may be empty.
    pub description: String,
    /// The schema of the arguments.
    pub schema: Value,
    /// The name that the agent knows.
    original: String,
}

impl Conversation {
    pub(crate) fn new(
        request: &ModelRequest,
        about: &About,
        parameters: &Map<String, Value>,
    ) -> Self {
        let plains: Vec<_> = request.tools.iter().map(|it| plain(&it.name)).collect();
        let tools = request.tools.iter().zip(&plains).map(|(tool, own)| Function {
            name: wire_name(&tool.name, plains.iter().filter(|it| *it == own).count() > 1),
            description: tool.description.trim().into(),
            schema: portable(&tool.schema),
            original: tool.name.clone(),
        });
        let mut this = Self {
            model: about.name.clone(),
            messages: Vec::new(),
            tools: tools.collect(),
            tool_choice: request.tool_choice.clone(),
            output_tokens_max: match request.output_tokens_max {
                0 => about.output_tokens_max,
                tokens => tokens,
            },
            parameters: parameters.clone(),
            concessions: Concessions::default(),
            instructions: String::new(),
            schema: request.schema.as_ref().map(portable),
            temperature: request.temperature,
        };
        if let ToolChoice::Named(name) = &request.tool_choice {
            this.tool_choice = ToolChoice::Named(this.name_of(name));
        }
        for (at, message) in request.messages.iter().enumerate() {
            this.push(message, request.attachments.get(&at).map(Vec::as_slice).unwrap_or_default());
        }
        this
    }

    /// Returns true if the server needs this concession.
    pub fn concedes(&self, concession: Concession) -> bool {
        self.concessions.has(concession)
    }

    /// Returns the instructions. They have the answer's schema and the demand for a call, if the server refuses those.
    pub fn instructions(&self) -> String {
        let mut text = self.instructions.clone();
        if let Some(schema) = self.schema.as_ref().filter(|_| self.schema().is_none()) {
            append(&mut text, &format!("Answer only with JSON of this schema: {schema}"));
        }
        if let Some(tool) = self.unforced_demand() {
            append(&mut text, &format!("In your next answer, you must call {tool}."));
        }
        text
    }

    /// Returns the choice as far as the server enforces it.
    pub fn tool_choice(&self) -> &ToolChoice {
        if self.unforced_demand().is_some() { &ToolChoice::Auto } else { &self.tool_choice }
    }

    /// Returns true if the server must make the model call a tool.
    pub fn is_forced(&self) -> bool {
        matches!(self.tool_choice(), ToolChoice::Required | ToolChoice::Named(_))
    }

    /// Returns the words for the tool that the model must call, if the server refuses to enforce that.
    fn unforced_demand(&self) -> Option<String> {
        match &self.tool_choice {
            _ if self.tools.is_empty() || !self.concedes(Concession::NoForcing) => None,
            ToolChoice::Required => Some("a tool".into()),
            ToolChoice::Named(name) => Some(format!("the tool `{name}` alone")),
            _ => None,
        }
    }

    /// Refuses a complete answer that lacks the call which the instructions demand.
    pub(crate) fn check_demand(&self, answer: &Answer) -> Result<(), ModelError> {
        let Some(tool) = self.unforced_demand() else { return Ok(()) };
        let is_met = match &self.tool_choice {
            ToolChoice::Named(name) => {
                !answer.calls.is_empty() && answer.calls.iter().all(|it| it.name == *name)
            }
            _ => !answer.calls.is_empty(),
        };
        if is_met || answer.finish != Finish::Complete {
            return Ok(());
        }
        let why = format!("it does not call {tool}, and this server cannot force a call");
        Err(ModelError::Aborted { after_bytes: answer.bytes(), why })
    }

    /// Returns the schema of the answer, unless the server refuses it.
    pub fn schema(&self) -> Option<&Value> {
        self.schema.as_ref().filter(|_| !self.concedes(Concession::NoSchema))
    }

    /// Returns true if the answer must be JSON, and the server can demand that.
    pub(crate) fn wants_json(&self) -> bool {
        self.schema.is_some() && !self.concedes(Concession::NoFormat)
    }

    /// Returns the temperature of the turn or else of the client, unless the client or the server wants none.
    pub fn temperature(&self) -> Option<f64> {
        let own = self.parameters.get("temperature");
        let is_removed =
            own.is_some_and(Value::is_null) || self.concedes(Concession::NoTemperature);
        self.temperature.or_else(|| own?.as_f64()).filter(|_| !is_removed)
    }

    /// Gives the calls of an answer the names that the agent knows.
    pub(crate) fn restore_names(&self, answer: &mut Answer) {
        for call in &mut answer.calls {
            if let Some(tool) = self.tools.iter().find(|it| it.name == call.name) {
                call.name.clone_from(&tool.original);
            }
        }
    }

    /// Returns the name on the wire, also for a tool that this request does not have.
    fn name_of(&self, name: &str) -> String {
        match self.tools.iter().find(|it| it.original == name) {
            Some(tool) => tool.name.clone(),
            None => wire_name(name, self.tools.iter().any(|it| it.name == plain(name))),
        }
    }

    fn push(&mut self, message: &ChatMessage, attachments: &[Attachment]) {
        match message {
            ChatMessage::System(text) => append(&mut self.instructions, text),
            ChatMessage::User(text) => self.push_user(Content::new(text, attachments)),
            ChatMessage::Assistant(answer) => self.push_answer(answer.clone()),
            ChatMessage::Tool { id, text } => {
                let outcome = Outcome { id: wire_id(id), content: Content::new(text, attachments) };
                match self.messages.last_mut() {
                    Some(Message::Results(all)) => all.push(outcome),
                    _ => self.messages.push(Message::Results(vec![outcome])),
                }
            }
        }
    }

    fn push_user(&mut self, mut content: Content) {
        if content.text.trim().is_empty() {
            content.text = NO_MESSAGE.into();
        }
        match self.messages.last_mut() {
            Some(Message::User(last)) => {
                last.text.extend([JOINT, &content.text]);
                return last.files.append(&mut content.files);
            }
            Some(Message::Results(_)) => self.push_answer(Answer::default()),
            _ => {}
        }
        self.messages.push(Message::User(content));
    }

    fn push_answer(&mut self, mut answer: Answer) {
        if matches!(self.messages.last(), None | Some(Message::Assistant(_))) {
            self.push_user(Content::new("", &[]));
        }
        if answer.calls.is_empty() && answer.text.trim().is_empty() {
            answer = Answer::text(NO_ANSWER);
        }
        for call in &mut answer.calls {
            (call.name, call.id) = (self.name_of(&call.name), wire_id(&call.id));
            // Servers parse earlier calls. One with broken arguments would fail every later request.
            if serde_json::from_str::<Map<_, _>>(&call.arguments).is_err() {
                call.arguments = "{}".into();
            }
        }
        // The counts in `opaque` would look like the reasoning of another protocol.
        self.messages.push(Message::Assistant(answer.with_cached(CachedTokens::default())));
    }
}

impl Content {
    fn new(text: &str, attachments: &[Attachment]) -> Self {
        let mut content = Self { text: text.into(), files: Vec::new() };
        for file in attachments {
            let label = format!("[Attached: {:?}, {}]", file.name(), file.media_type());
            if let Some(text) = file.text() {
                append(&mut content.text, &format!("{label}\n{text}"));
                continue;
            }
            // Most protocols have no field for the name.
            if !file.name().is_empty() {
                append(&mut content.text, &label);
            }
            content.files.push(file.clone());
        }
        content
    }
}

fn append(text: &mut String, paragraph: &str) {
    if !text.is_empty() && !paragraph.is_empty() {
        text.push_str("\n\n");
    }
    text.push_str(paragraph);
}

/// Returns an id of at most 40 characters, which is OpenAI's limit. Another server may have written a longer one.
fn wire_id(id: &str) -> String {
    if id.len() <= 40 { id.into() } else { format!("call_{:.32}", digest::plain(id)) }
}

/// Replaces the characters that servers refuse. Gemini also refuses a digit or `-` at the start.
fn plain(name: &str) -> String {
    let plain = name.replace(|it: char| !it.is_ascii_alphanumeric() && it != '-', "_");
    let is_word = plain.starts_with(|it: char| it.is_ascii_alphabetic() || it == '_');
    if is_word { plain } else { format!("_{plain}") }
}

/// Returns a name of 1 to 64 characters. A digest keeps it apart if it is cut, or has become like another one.
fn wire_name(name: &str, collides: bool) -> String {
    let plain = plain(name);
    match plain.len() <= 64 && (plain == name || !collides) {
        true => plain,
        false => format!("{plain:.55}_{:.8}", digest::plain(name)),
    }
}
