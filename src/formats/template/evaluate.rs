//! Evaluates the syntax tree: blocks, variables and calls. Functions that need variables or other templates are here too.

use serde_json::{Map, Value};

use super::functions::sprig::collections::changes_its_map;
use super::functions::{Callee, is_true, show, text};
use super::parser::{Branch, Command, DEPTH_MAX, Node, Operand, Pipeline, Program};
use super::{Host, Limits, OnMissingKey, SourceLocation, TemplateError};

/// Bytes of a value that count as one step.
const STEP_BYTES: usize = 1024;

/// Renders a program.
pub fn render(
    program: &Program,
    host: &mut dyn Host,
    data: &Value,
    on_missing_key: OnMissingKey,
    limits: Limits,
) -> Result<String, TemplateError> {
    let variables = vec![("$".to_owned(), data.clone())];
    let (out, scratch) = (String::new(), Map::new());
    let mut run = Run { program, host, on_missing_key, limits, variables, scratch, out, steps: 0, depth: 0 };
    run.walk(&program.body, data)?;
    Ok(run.out)
}

struct Run<'r> {
    program: &'r Program,
    host: &'r mut dyn Host,
    on_missing_key: OnMissingKey,
    limits: Limits,
    variables: Vec<(String, Value)>,
    /// Values of `scratch`.
    scratch: Map<String, Value>,
    out: String,
    steps: usize,
    depth: usize,
}

/// Control flow after a body.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LoopControl {
    On,
    Break,
    Continue,
}

impl<'r> Run<'r> {
    fn step(&mut self, location: SourceLocation, bytes: usize) -> Result<(), TemplateError> {
        self.steps += 1 + bytes / STEP_BYTES;
        if self.steps > self.limits.steps {
            return Err(TemplateError::at(location, format!("the template exceeds {} steps", self.limits.steps)));
        }
        if self.out.len() > self.limits.output_bytes {
            return Err(TemplateError::at(location, format!("the output exceeds {} bytes", self.limits.output_bytes)));
        }
        Ok(())
    }

    fn walk(&mut self, nodes: &'r [Node], dot: &Value) -> Result<LoopControl, TemplateError> {
        let in_sight = self.variables.len();
        let mut flow = LoopControl::On;
        for node in nodes {
            match node {
                Node::Text(text) => self.out.push_str(text),
                Node::Print(pipe) => {
                    let value = self.pipeline(pipe, dot)?;
                    if pipe.variables.is_empty() {
                        let location = pipe.commands.first().map(|command| command.location).unwrap_or_default();
                        if value.is_null() && self.on_missing_key == OnMissingKey::FailIfPrinted {
                            return Err(TemplateError::at(location, "this key has no value: correct its name, or give it a default"));
                        }
                        let text = self.host.print(show(&value)).map_err(|why| TemplateError::at(location, why))?;
                        self.out.push_str(&text);
                    }
                }
                Node::If(branch) => flow = self.branch(branch, dot, false)?,
                Node::With(branch) => flow = self.branch(branch, dot, true)?,
                Node::Range(branch) => flow = self.range(branch, dot)?,
                Node::Insert(location, name, pipe) => {
                    let data = pipe.as_ref().map(|pipe| self.pipeline(pipe, dot)).transpose()?;
                    self.insert(*location, name, data.unwrap_or_default())?;
                }
                Node::Break => flow = LoopControl::Break,
                Node::Continue => flow = LoopControl::Continue,
            }
            if flow != LoopControl::On {
                break;
            }
        }
        self.variables.truncate(in_sight);
        Ok(flow)
    }

    fn branch(&mut self, branch: &'r Branch, dot: &Value, moves_dot: bool) -> Result<LoopControl, TemplateError> {
        let in_sight = self.variables.len();
        let value = self.pipeline(&branch.pipe, dot)?;
        let flow = match is_true(&value) {
            true if moves_dot => self.walk(&branch.body, &value),
            true => self.walk(&branch.body, dot),
            false => self.walk(&branch.otherwise, dot),
        };
        self.variables.truncate(in_sight);
        flow
    }

    fn range(&mut self, branch: &'r Branch, dot: &Value) -> Result<LoopControl, TemplateError> {
        let location = branch.pipe.commands.first().map(|command| command.location).unwrap_or_default();
        let in_sight = self.variables.len();
        // The variables are set to each element, not to the list.
        let whole = self.value_of(&branch.pipe, dot)?;
        let elements: Vec<(Value, Value)> = match whole {
            Value::Null => Vec::new(),
            Value::Array(several) => several.into_iter().enumerate().map(|(at, value)| (at.into(), value)).collect(),
            Value::Object(members) => {
                let mut members: Vec<(String, Value)> = members.into_iter().collect();
                members.sort_by(|a, b| a.0.cmp(&b.0));
                members.into_iter().map(|(name, value)| (name.into(), value)).collect()
            }
            Value::Number(count) => {
                let count = count.as_u64().filter(|count| *count < self.limits.steps as u64);
                let count = count.ok_or_else(|| TemplateError::at(location, "range can't iterate so often"))?;
                (0..count).map(|at| (at.into(), at.into())).collect()
            }
            // Without the value, which may be a secret.
            Value::String(_) | Value::Bool(_) => {
                return Err(TemplateError::at(location, "range can't iterate over a string or boolean"));
            }
        };
        if elements.is_empty() {
            return self.walk(&branch.otherwise, dot);
        }
        let names = &branch.pipe.variables;
        for (key, value) in elements {
            self.step(location, 0)?;
            match names.as_slice() {
                [] => {}
                [name] => self.set(name, value.clone(), branch.pipe.declares),
                [first, second, ..] => {
                    self.set(first, key, branch.pipe.declares);
                    self.set(second, value.clone(), branch.pipe.declares);
                }
            }
            let flow = self.walk(&branch.body, &value)?;
            self.variables.truncate(in_sight);
            if flow == LoopControl::Break {
                break;
            }
        }
        Ok(LoopControl::On)
    }

    fn set(&mut self, name: &str, value: Value, declares: bool) {
        if !declares && let Some(variable) = self.variables.iter_mut().rev().find(|(variable_name, _)| variable_name == name) {
            variable.1 = value;
        } else {
            self.variables.push((name.to_owned(), value));
        }
    }

    /// Prints a defined template.
    fn insert(&mut self, location: SourceLocation, name: &str, data: Value) -> Result<(), TemplateError> {
        let program = self.program;
        let body = program.defined.get(name).ok_or_else(|| TemplateError::at(location, format!("template {name:?} not defined")))?;
        self.step(location, 0)?;
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(TemplateError::at(location, "templates are nested too deeply"));
        }
        let outer = std::mem::replace(&mut self.variables, vec![("$".to_owned(), data.clone())]);
        self.walk(body, &data)?;
        self.variables = outer;
        self.depth -= 1;
        Ok(())
    }

    fn pipeline(&mut self, pipe: &'r Pipeline, dot: &Value) -> Result<Value, TemplateError> {
        let value = self.value_of(pipe, dot)?;
        self.check_discarded_change(pipe)?;
        for name in &pipe.variables {
            self.set(name, value.clone(), pipe.declares);
        }
        Ok(value)
    }

    fn value_of(&mut self, pipe: &'r Pipeline, dot: &Value) -> Result<Value, TemplateError> {
        let mut last = None;
        for command in &pipe.commands {
            let value = self.command(command, dot, last)?;
            let bytes = size(&value);
            self.step(command.location, bytes)?;
            if bytes > self.limits.output_bytes {
                return Err(TemplateError::at(command.location, format!("a value exceeds {} bytes", self.limits.output_bytes)));
            }
            last = Some(value);
        }
        Ok(last.unwrap_or_default())
    }

    fn command(&mut self, command: &'r Command, dot: &Value, last: Option<Value>) -> Result<Value, TemplateError> {
        match &command.first {
            Operand::Function(location, callee) => self.call(*location, *callee, &command.arguments, dot, last),
            Operand::Fields(location, of, names) if matches!(of.as_ref(), Operand::Function(_, Callee::Scratch)) => {
                let mut args = self.values(&command.arguments, dot)?;
                args.extend(last);
                self.scratch(names, &args).map_err(|why| TemplateError::at(*location, why))
            }
            _ if last.is_some() || !command.arguments.is_empty() => {
                Err(TemplateError::at(command.location, "can't give argument to non-function"))
            }
            other => self.operand(other, dot),
        }
    }

    fn values(&mut self, operands: &'r [Operand], dot: &Value) -> Result<Vec<Value>, TemplateError> {
        operands.iter().map(|operand| self.operand(operand, dot)).collect()
    }

    fn call(
        &mut self,
        location: SourceLocation,
        callee: Callee,
        arguments: &'r [Operand],
        dot: &Value,
        last: Option<Value>,
    ) -> Result<Value, TemplateError> {
        match callee {
            // These evaluate no more arguments than they need.
            Callee::And | Callee::Or => {
                let mut value = Value::Null;
                for argument in arguments {
                    value = self.operand(argument, dot)?;
                    if is_true(&value) == matches!(callee, Callee::Or) {
                        return Ok(value);
                    }
                }
                Ok(last.unwrap_or(value))
            }
            Callee::ExecuteTemplate => {
                let mut args = self.values(arguments, dot)?;
                args.extend(last);
                let Some(Value::String(name)) = args.first() else {
                    return Err(TemplateError::at(location, "executeTemplate needs a name"));
                };
                let outer = std::mem::take(&mut self.out);
                self.insert(location, name, args.get(1).cloned().unwrap_or_default())?;
                Ok(std::mem::replace(&mut self.out, outer).into())
            }
            Callee::Scratch => Err(TemplateError::at(location, "scratch needs a method, such as scratch.Get")),
            Callee::Function(function) => {
                let mut args = self.values(arguments, dot)?;
                args.extend(last);
                self.step(location, args.iter().map(size).sum())?;
                let result = function.call(&mut *self.host, &args);
                let value = result.map_err(|why| TemplateError::at(location, format!("{}: {why}", function.name)))?;
                if changes_its_map(function)
                    && let Some(map) = arguments.first().and_then(|operand| self.storage_of(operand))
                {
                    map.clone_from(&value);
                }
                Ok(value)
            }
        }
    }

    /// Returns the variable that an operand names, or its field.
    fn storage_of(&mut self, operand: &Operand) -> Option<&mut Value> {
        match operand {
            Operand::Variable(_, name) => self.variables.iter_mut().rev().find(|(variable, _)| variable == name).map(|(_, value)| value),
            Operand::Fields(_, of, names) => names.iter().try_fold(self.storage_of(of)?, |value, name| value.get_mut(name)),
            _ => None,
        }
    }

    /// Rejects `$_ := set .Map …`. Values are copies, so the change would be lost.
    fn check_discarded_change(&mut self, pipe: &Pipeline) -> Result<(), TemplateError> {
        if pipe.variables == ["$_"]
            && let Some(Command { location, first: Operand::Function(_, Callee::Function(function)), arguments }) = pipe.commands.last()
            && changes_its_map(function)
            && arguments.first().and_then(|operand| self.storage_of(operand)).is_none()
        {
            return Err(TemplateError::at(*location, format!("{}: can change only a map in a variable, such as $map", function.name)));
        }
        Ok(())
    }

    fn operand(&mut self, operand: &'r Operand, dot: &Value) -> Result<Value, TemplateError> {
        match operand {
            Operand::Dot => Ok(dot.clone()),
            Operand::Literal(value) => Ok(value.clone()),
            Operand::Variable(location, name) => self.variable(*location, name).cloned(),
            Operand::Function(location, callee) => self.call(*location, *callee, &[], dot, None),
            Operand::Pipeline(pipe) => self.pipeline(pipe, dot),
            Operand::Fields(location, of, names) => match of.as_ref() {
                Operand::Dot => self.descend(*location, dot, names),
                Operand::Variable(_, name) => self.descend(*location, self.variable(*location, name)?, names),
                Operand::Function(_, Callee::Scratch) => self.scratch(names, &[]).map_err(|why| TemplateError::at(*location, why)),
                other => {
                    let whole = self.operand(other, dot)?;
                    self.descend(*location, &whole, names)
                }
            },
        }
    }

    fn variable(&self, location: SourceLocation, name: &str) -> Result<&Value, TemplateError> {
        let binding = self.variables.iter().rev().find(|(variable_name, _)| variable_name == name);
        binding.map(|(_, value)| value).ok_or_else(|| TemplateError::at(location, format!("undefined variable {name:?}")))
    }

    fn descend(&self, location: SourceLocation, whole: &Value, names: &[String]) -> Result<Value, TemplateError> {
        let mut value = whole;
        for name in names {
            value = match value {
                Value::Object(members) => match members.get(name) {
                    Some(member) => member,
                    None => {
                        let why = self.host.explain_missing_field(members, name);
                        let why = why
                            .or_else(|| (self.on_missing_key == OnMissingKey::Fail).then(|| format!("map has no entry for key {name:?}")));
                        match why {
                            Some(why) => return Err(TemplateError::at(location, why)),
                            None => &Value::Null,
                        }
                    }
                },
                Value::Null if self.on_missing_key == OnMissingKey::Fail => {
                    return Err(TemplateError::at(location, format!("nil data; no entry for key {name:?}")));
                }
                Value::Null => value,
                _ => return Err(TemplateError::at(location, format!("can't evaluate field {name}: not a map"))),
            };
        }
        Ok(value.clone())
    }

    /// Methods of `scratch`, which stores values while a template is rendered.
    fn scratch(&mut self, names: &[String], args: &[Value]) -> Result<Value, String> {
        let method = names.first().map(String::as_str).unwrap_or_default();
        let key = args.first().map(text).transpose()?.ok_or_else(|| format!("scratch.{method} needs a key"))?;
        match (method, args) {
            ("Key", [_]) => return Ok(self.scratch.contains_key(&key).into()),
            ("Get", [_]) => return Ok(self.scratch.get(&key).cloned().unwrap_or_default()),
            ("MapValues", [_]) => {
                let Some(Value::Object(members)) = self.scratch.get(&key) else { return Ok(Value::Null) };
                let mut members: Vec<_> = members.iter().collect();
                members.sort_by(|a, b| a.0.cmp(b.0));
                return Ok(members.into_iter().map(|(_, value)| value.clone()).collect());
            }
            ("Set", [_, value]) => drop(self.scratch.insert(key, value.clone())),
            ("SetX", [_, value]) => drop(self.scratch.entry(key).or_insert_with(|| value.clone())),
            ("MapSet" | "MapSetX", [_, member, value]) => {
                let map = self.scratch.entry(key).or_insert_with(|| Map::new().into());
                let map = map.as_object_mut().ok_or("scratch: the key has no map")?;
                let member = text(member)?;
                if method == "MapSet" || !map.contains_key(&member) {
                    map.insert(member, value.clone());
                }
            }
            _ => return Err(format!("scratch.{method} doesn't exist or doesn't accept {} arguments", args.len())),
        }
        Ok("".into())
    }
}

/// The size of a value, about.
fn size(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Array(several) => several.iter().map(|value| 32 + size(value)).sum(),
        Value::Object(members) => members.iter().map(|(name, value)| 64 + name.len() + size(value)).sum(),
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
    }
}
