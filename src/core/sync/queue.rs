//! The work of one destination, with one entry for each secret however often it changes. Pure.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::rows::SecretId;
use coffer_types::Timestamp;

/// The mark of a secret stays stored while a clone of its hold exists.
pub(super) type MarkHold = Arc<()>;

/// Work for a secret or an association.
#[derive(Clone)]
pub(super) struct Task {
    pub secret: SecretId,
    /// Since when the destination may be out of date.
    pub since: Timestamp,
    /// Time at which the task runs again, because an earlier call may still arrive at the destination.
    pub repeat_at: Option<Timestamp>,
    pub hold: Option<MarkHold>,
}

impl Task {
    pub fn new(secret: SecretId, since: Timestamp) -> Self {
        Self { secret, since, repeat_at: None, hold: None }
    }

    fn inherit(&mut self, earlier: Self) {
        self.repeat_at = self.repeat_at.max(earlier.repeat_at);
        self.hold = self.hold.take().or(earlier.hold);
    }
}

/// Tasks in the order of their arrival. At most one runs for each secret.
#[derive(Default)]
pub(super) struct Queue {
    /// The waiting secrets that don't run.
    order: VecDeque<SecretId>,
    waiting: BTreeMap<SecretId, Task>,
    running: BTreeMap<SecretId, Timestamp>,
    /// Tasks that wait for their `since`. Their secrets neither wait nor run.
    scheduled: BTreeMap<SecretId, Task>,
    schedule: BTreeSet<(Timestamp, SecretId)>,
}

impl Queue {
    pub fn push(&mut self, mut task: Task) {
        if let Some(scheduled) = self.unschedule(&task.secret) {
            task.inherit(scheduled);
        }
        if let Some(waiting) = self.waiting.get_mut(&task.secret) {
            return waiting.inherit(task);
        }
        if !self.running.contains_key(&task.secret) {
            self.order.push_back(task.secret.clone());
        }
        self.waiting.insert(task.secret.clone(), task);
    }

    /// Returns the next task, which the caller passes to [`Self::finish`].
    pub fn start(&mut self, now: Timestamp) -> Option<Task> {
        while let Some((_, secret)) = self.schedule.first().filter(|(due, _)| *due <= now).cloned() {
            let task = self.unschedule(&secret)?;
            self.push(task);
        }
        let mut task = self.waiting.remove(&self.order.pop_front()?)?;
        task.repeat_at.take_if(|at| *at <= now);
        self.running.insert(task.secret.clone(), task.since);
        Some(task)
    }

    /// Ends a task. It runs again at `again_at`, or at its `repeat_at` if that is earlier.
    pub fn finish(&mut self, task: Task, again_at: Option<Timestamp>) {
        self.running.remove(&task.secret);
        if let Some(waiting) = self.waiting.get_mut(&task.secret) {
            self.order.push_back(task.secret.clone());
            waiting.inherit(task);
        } else if let Some(since) = again_at.into_iter().chain(task.repeat_at).min() {
            self.schedule.insert((since, task.secret.clone()));
            self.scheduled.insert(task.secret.clone(), Task { since, ..task });
        }
    }

    fn unschedule(&mut self, secret: &SecretId) -> Option<Task> {
        let task = self.scheduled.remove(secret)?;
        self.schedule.remove(&(task.since, secret.clone()));
        Some(task)
    }

    pub fn next_due(&self) -> Option<Timestamp> {
        self.schedule.first().map(|(due, _)| *due)
    }

    /// Reports whether a task of `secret` waits, runs or is scheduled.
    pub fn contains(&self, secret: &SecretId) -> bool {
        self.is_pending(secret) || self.scheduled.contains_key(secret)
    }

    /// Reports whether a task waits or runs for a secret that `association` covers.
    pub fn is_pending(&self, association: &SecretId) -> bool {
        let first =
            [self.waiting.range(association..).next().map(|(id, _)| id), self.running.range(association..).next().map(|(id, _)| id)];
        first.into_iter().flatten().any(|secret| association.covers(secret))
    }

    /// Returns the number of secrets that wait or run.
    pub fn pending(&self) -> usize {
        self.order.len() + self.running.len()
    }

    pub fn oldest(&self) -> Option<Timestamp> {
        self.waiting.values().map(|task| task.since).chain(self.running.values().copied()).min()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn task(path: &str, since: u64) -> Task {
        Task::new(SecretId::new("m", path), Timestamp(since))
    }

    #[test]
    fn a_secret_that_changes_while_it_is_sent_is_sent_once_more() {
        let mut queue = Queue::default();
        queue.push(task("a/b", 1));
        let first = queue.start(Timestamp(1)).unwrap();
        (2..100).for_each(|since| queue.push(task("a/b", since)));
        assert!(queue.start(Timestamp(100)).is_none() && queue.is_pending(&SecretId::new("m", "a/")));
        assert_eq!((queue.pending(), queue.oldest()), (1, Some(Timestamp(1))));
        queue.finish(first, None);
        let second = queue.start(Timestamp(100)).unwrap();
        assert_eq!(second.since, Timestamp(2));
        queue.finish(second, None);
        assert!(queue.start(Timestamp(100)).is_none() && queue.oldest().is_none());
    }

    #[test]
    fn a_repetition_survives_an_earlier_expiry_and_holds_the_mark() {
        let (mut queue, hold) = (Queue::default(), MarkHold::default());
        queue.push(Task { repeat_at: Some(Timestamp(300)), hold: Some(hold.clone()), ..task("a", 0) });
        for (now, expires, next) in [(0, Some(Timestamp(10)), Some(10)), (10, None, Some(300)), (300, None, None)] {
            let task = queue.start(Timestamp(now)).unwrap();
            queue.finish(task, expires);
            assert_eq!((queue.next_due(), Arc::strong_count(&hold) > 1, queue.pending()), (next.map(Timestamp), next.is_some(), 0));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_task_starts_after_each_change_and_never_twice_at_once(steps in prop::collection::vec((0..3_u8, 0..3_usize), 0..60)) {
            let (mut queue, mut running, mut changed) = (Queue::default(), Vec::<Task>::new(), BTreeSet::new());
            for (now, (action, number)) in (0..).zip(steps) {
                match action {
                    0 => {
                        changed.insert(SecretId::new("m", &number.to_string()));
                        queue.push(task(&number.to_string(), now));
                    }
                    1 if number < running.len() => queue.finish(running.swap_remove(number), (now % 2 == 0).then_some(Timestamp(now + 3))),
                    _ => {
                        let Some(task) = queue.start(Timestamp(now)) else { continue };
                        prop_assert!(running.iter().all(|other| other.secret != task.secret));
                        changed.remove(&task.secret);
                        running.push(task);
                    }
                }
                prop_assert!(changed.iter().all(|secret| queue.is_pending(secret)));
            }
            running.into_iter().for_each(|task| queue.finish(task, None));
            while let Some(task) = queue.start(Timestamp(0)) {
                changed.remove(&task.secret);
            }
            prop_assert!(changed.is_empty());
        }
    }
}
