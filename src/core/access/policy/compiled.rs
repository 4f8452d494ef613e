//! One policy, compiled once for all ACLs that contain it. Pure.

use std::sync::Arc;

use super::parse::Policy;
use super::rules::{Rule, RuleSet};

/// A rule whose path depends on the caller's entity.
#[derive(Debug)]
pub(super) struct TemplatedRule {
    /// Path of the policy's namespace, which is no part of the template.
    pub namespace: String,
    pub template: String,
    /// Complete path before the first placeholder.
    pub beginning: String,
    pub rule: Rule,
}

#[derive(Debug)]
pub(super) struct CompiledPolicy {
    pub rules: Arc<RuleSet>,
    pub templates: Vec<Arc<TemplatedRule>>,
}

impl CompiledPolicy {
    /// Compiles the policy `name`, whose rules apply within the namespace at the path `namespace`.
    pub fn new(namespace: &str, name: &str, policy: &Policy) -> Self {
        let mut rules = RuleSet::default();
        let mut templates = Vec::new();
        for block in &policy.rules {
            let mut constraints = block.constraints.clone();
            constraints.factors.iter_mut().for_each(|factor| namespace.clone_into(&mut factor.factor.namespace));
            let rule = Rule { capabilities: block.capabilities, constraints, policies: vec![name.to_owned()] };
            if block.is_templated() {
                let beginning = [namespace, block.beginning()].concat();
                templates.push(Arc::new(TemplatedRule {
                    namespace: namespace.to_owned(),
                    template: block.pattern.clone(),
                    beginning,
                    rule,
                }));
            } else {
                rules.add(&[namespace, &block.pattern].concat(), rule);
            }
        }
        Self { rules: Arc::new(rules), templates }
    }

    /// Returns the estimated memory.
    pub fn bytes(&self) -> usize {
        let template_bytes = |templated: &Arc<TemplatedRule>| {
            size_of::<TemplatedRule>() + 2 * templated.template.len() + templated.rule.constraints.heap_bytes()
        };
        self.rules.bytes() + self.templates.iter().map(template_bytes).sum::<usize>()
    }
}
