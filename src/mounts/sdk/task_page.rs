//! Task page: what people use an engine for, declared in the engine's folder with texts written by hand. The web interface renders it.
//! Endpoints without a task stay reachable in the generic list of API calls.
//!
//! Paths and values have placeholders: `{name}` is a field of the form, or of an earlier response of the task. `{mount}` is the mount's
//! path without the final slash, `{mount_name}` the same without `auth/`, `{namespace}` the path of its namespace, `{sign_in}` the path of its
//! sign-in page, and `{origin}` the address of the page's server. A path that starts with `/` is not below the mount.

use serde_json::{Map, Value};

use super::Operation;
use coffer_types::Timestamp;

/// Web page of an engine kind.
#[derive(Debug)]
pub struct TaskPage {
    /// Name of the kind for people: `PKI certificates`.
    pub title: &'static str,
    /// Purpose of the kind, in one sentence.
    pub about: &'static str,
    /// Shown instead of the tabs until the engine is set up.
    pub start: Option<Start>,
    /// Tabs of the page.
    pub tabs: &'static [Tab],
    /// Tasks that the tabs refer to by id.
    pub tasks: &'static [Task],
}

/// First task of a new mount.
#[derive(Debug)]
pub struct Start {
    /// List or settings of the mount. The mount is new while they are empty.
    pub path: &'static str,
    /// Setting that is empty in a new mount, if the engine returns defaults for the others. Else empty.
    pub field: &'static str,
    /// Id of the task.
    pub task: &'static str,
    /// Ids of other ways to start.
    pub others: &'static [&'static str],
    /// Content above the form.
    pub blocks: &'static [Block],
}

/// Tab of a task page.
#[derive(Debug)]
pub struct Tab {
    /// Title of the tab.
    pub title: &'static str,
    /// Explanation for users who see the tab for the first time.
    pub about: &'static str,
    /// Ids of the tasks with a button. The first one is the main task.
    pub tasks: &'static [&'static str],
    /// Content below the buttons.
    pub blocks: &'static [Block],
}

/// Content of a tab.
#[derive(Debug)]
pub enum Block {
    /// Objects of the engine.
    List(List),
    /// A few objects of a list that another tab shows completely. Omitted if the user may not list them.
    Excerpt {
        /// Heading.
        title: &'static str,
        /// The complete list.
        list: List,
        /// Returns the sort key of an object at the present time, or `None` to omit the object.
        rank: fn(&Map<String, Value>, Timestamp) -> Option<Timestamp>,
    },
    /// Settings, which a task changes.
    Settings {
        /// Heading.
        title: &'static str,
        /// Path that returns the settings.
        path: &'static str,
        /// Fields with their labels.
        fields: &'static [Column],
        /// Id of the task that changes them.
        task: &'static str,
    },
    /// URL to copy into another program. `{address}` is the URL of this server.
    Address {
        /// Heading.
        title: &'static str,
        /// Explanation.
        about: &'static str,
        /// URL with placeholders.
        url: &'static str,
    },
}

/// List of objects.
#[derive(Debug)]
pub struct List {
    /// Heading, and title of the first column.
    pub title: &'static str,
    /// Path that lists the names.
    pub path: &'static str,
    /// Path that returns one object, with the placeholder `{name}`.
    pub item: &'static str,
    /// Field with the name to show, if it isn't the one that identifies the object.
    pub name: &'static str,
    /// Other columns.
    pub columns: &'static [Column],
    /// Headings with their fields, on the page of one object.
    pub sections: &'static [(&'static str, &'static [Column])],
    /// Derives fields for the columns from an object, such as the expiration from a certificate.
    pub derive: fn(&mut Map<String, Value>),
    /// Ids of the tasks for one object.
    pub tasks: &'static [&'static str],
    /// Text for an empty list.
    pub empty: &'static str,
}

impl List {
    /// Creates a list without columns or tasks.
    pub const fn new(title: &'static str, path: &'static str, item: &'static str) -> Self {
        Self { title, path, item, name: "", columns: &[], sections: &[], derive: |_| {}, tasks: &[], empty: "There are none yet." }
    }
}

/// Field of an object with its label. The prefix `base64:` decodes the value.
pub type Column = (&'static str, &'static str);

/// Task: a form, and the API calls that it makes.
#[derive(Debug)]
pub struct Task {
    /// Id in addresses.
    pub id: &'static str,
    /// Title of the form, and label of the buttons that open it.
    pub title: &'static str,
    /// Explanation above the fields.
    pub about: &'static str,
    /// Label of the button that runs the task.
    pub button: &'static str,
    /// Fields of the form.
    pub inputs: &'static [TaskInput],
    /// Path that returns the stored values of the fields.
    pub stored: &'static str,
    /// API calls, in order. The task stops at the first error.
    pub calls: &'static [TaskCall],
    /// Fields of the responses to show, with their labels. If empty, the task returns to the tab.
    pub results: &'static [Column],
    /// Ids of the tasks to choose from. Such a task has no form.
    pub choices: &'static [&'static str],
    /// Whether the task deletes or stops something.
    pub is_danger: bool,
    /// Whether the task tests a login with the mount's identity provider in the browser, instead of making API calls.
    pub tests_provider: bool,
    /// Reports whether an object of a list supports the task, given its fields and `name`. An object that the user may not read has only
    /// its name, and should support the task.
    pub applies_to: fn(&Map<String, Value>) -> bool,
    /// Sentence after a task without results, with the placeholder `{object}`. Empty: the object is saved or deleted.
    pub outcome: &'static str,
}

impl Task {
    /// Creates a task without fields.
    pub const fn new(id: &'static str, title: &'static str, button: &'static str, calls: &'static [TaskCall]) -> Self {
        Self {
            id,
            title,
            about: "",
            button,
            inputs: &[],
            stored: "",
            calls,
            results: &[],
            choices: &[],
            is_danger: false,
            tests_provider: false,
            applies_to: |_| true,
            outcome: "",
        }
    }
    /// Offers the task only for some objects.
    #[must_use]
    pub const fn only_if(self, applies_to: fn(&Map<String, Value>) -> bool) -> Self {
        Self { applies_to, ..self }
    }
    /// Sets the sentence about the result.
    #[must_use]
    pub const fn outcome(self, outcome: &'static str) -> Self {
        Self { outcome, ..self }
    }
}

/// Reports whether `field` of `object` is missing or has another value than `value`.
pub fn is_not(object: &Map<String, Value>, field: &str, value: impl Into<Value>) -> bool {
    object.get(field) != Some(&value.into())
}

/// API call of a task.
#[derive(Debug)]
pub struct TaskCall {
    /// Operation.
    pub operation: Operation,
    /// Path with placeholders.
    pub path: &'static str,
    /// Fields of the body: names with templates. A template that is one placeholder keeps the type of its value; without a value, the field
    /// is omitted. Empty: the fields of the form that neither the path nor `extra` uses.
    pub body: &'static [(&'static str, &'static str)],
    /// Fields in addition to those of the form.
    pub extra: &'static [(&'static str, &'static str)],
    /// Field of the form without which the call is skipped.
    pub requires: &'static str,
    /// Whether the call is skipped if its object exists.
    pub keeps_existing: bool,
}

impl TaskCall {
    /// Creates a call with the fields of the form.
    pub const fn new(operation: Operation, path: &'static str) -> Self {
        Self { operation, path, body: &[], extra: &[], requires: "", keeps_existing: false }
    }
}

/// Field of a task's form.
#[derive(Debug)]
pub struct TaskInput {
    /// Name, as in the API if the call sends it unchanged.
    pub name: &'static str,
    /// Label.
    pub label: &'static str,
    /// Explanation below the field.
    pub help: &'static str,
    /// Type.
    pub kind: TaskInputKind,
    /// Initial value.
    pub value: &'static str,
    /// Whether the field is required.
    pub is_required: bool,
    /// Whether the field is collapsed under `More options`.
    pub is_rare: bool,
}

/// Type of a field.
#[derive(Clone, Copy, Debug)]
pub enum TaskInputKind {
    /// One line of text.
    Line,
    /// Masked text.
    Secret,
    /// Several lines of text.
    Text,
    /// Text whose statements are sent as one list entry, so that commas and line breaks stay.
    Statements,
    /// Text that the API expects in base64.
    Encoded,
    /// Integer.
    Number,
    /// Boolean.
    Flag,
    /// Duration.
    Duration,
    /// List with one entry per line.
    List,
    /// Map with one `name=value` pair per line.
    Map,
    /// Name of an object in a list of the mount.
    NameIn(&'static str),
    /// Path of a mount of the same kind, except for this one.
    OtherMount,
    /// One of these values, with their labels.
    Choice(&'static [(&'static str, &'static str)]),
}

impl TaskInput {
    /// Name of a new object.
    pub const NAME: Self = Self::new("name", "Name", TaskInputKind::Line).required();
    /// Schedule of a root credential.
    pub const ROTATION_PERIOD: Self =
        Self::new("rotation_period", "Rotate the credential every", TaskInputKind::Duration).help("Afterwards only Coffer has it.").rare();
    /// Enables workload identity federation.
    pub const AUDIENCE: Self = Self::new("identity_token_audience", "Audience for federation", TaskInputKind::Line)
        .help("Logs in with an identity token instead of a stored key.")
        .rare();

    /// Creates an optional field.
    pub const fn new(name: &'static str, label: &'static str, kind: TaskInputKind) -> Self {
        Self { name, label, help: "", kind, value: "", is_required: false, is_rare: false }
    }
    /// Sets the explanation.
    #[must_use]
    pub const fn help(self, help: &'static str) -> Self {
        Self { help, ..self }
    }
    /// Sets the initial value.
    #[must_use]
    pub const fn value(self, value: &'static str) -> Self {
        Self { value, ..self }
    }
    /// Marks the field as required.
    #[must_use]
    pub const fn required(self) -> Self {
        Self { is_required: true, ..self }
    }
    /// Marks the field as rarely used.
    #[must_use]
    pub const fn rare(self) -> Self {
        Self { is_rare: true, ..self }
    }
}
