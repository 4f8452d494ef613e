//! Sentences about the result of a task. Pure.

use coffer_sdk::Operation;
use coffer_sdk::task_page::{List, Task};

/// Describes the result of a task. `object` is the list and the name of the object that the task has changed.
pub(super) fn sentence(mount: &str, task: &Task, object: Option<(&List, &str)>) -> String {
    let template = match task.outcome {
        "" if object.is_none() => return format!("The settings of {mount}/ are saved."),
        "" if task.calls.last().is_some_and(|call| call.operation == Operation::Delete) => "The {object} is deleted.",
        "" => "The {object} is saved.",
        outcome => outcome,
    };
    let object = object.map_or_else(|| "object".to_owned(), |(list, name)| format!("{} “{name}”", list.title.to_lowercase()));
    template.replace("{object}", &object)
}
