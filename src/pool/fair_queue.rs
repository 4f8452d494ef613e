//! Hierarchical round robin: between namespaces, then between the callers of a namespace. FIFO for each caller. Pure.

use std::collections::VecDeque;

/// The owner of work. Ids are hashes: a collision only merges two shares.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tenant {
    /// The namespace of the request.
    pub namespace: u64,
    /// An entity, a token or a client address.
    pub caller: u64,
    /// Whether other namespaces have sent requests recently, so that capacity is reserved for them.
    pub has_neighbors: bool,
}

#[derive(Debug)]
struct CallerQueue<T> {
    id: u64,
    items: VecDeque<T>,
}

#[derive(Debug)]
struct NamespaceQueue<T> {
    id: u64,
    len: usize,
    callers: VecDeque<CallerQueue<T>>,
}

/// Contains no empty queue of a namespace or a caller. Searches are linear, because users bound the length.
#[derive(Debug)]
pub(crate) struct FairQueue<T> {
    len: usize,
    namespaces: VecDeque<NamespaceQueue<T>>,
}

impl<T> FairQueue<T> {
    pub fn new() -> Self {
        Self { len: 0, namespaces: VecDeque::new() }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns the number of items that the namespace had before.
    pub fn push(&mut self, tenant: Tenant, item: T) -> usize {
        let index = self.namespaces.iter().position(|queue| queue.id == tenant.namespace).unwrap_or_else(|| {
            self.namespaces.push_back(NamespaceQueue { id: tenant.namespace, len: 0, callers: VecDeque::new() });
            self.namespaces.len() - 1
        });
        let namespace = &mut self.namespaces[index];
        match namespace.callers.iter_mut().find(|queue| queue.id == tenant.caller) {
            Some(caller) => caller.items.push_back(item),
            None => namespace.callers.push_back(CallerQueue { id: tenant.caller, items: VecDeque::from([item]) }),
        }
        self.len += 1;
        namespace.len += 1;
        namespace.len - 1
    }

    /// Removes the next item of a namespace that `is_eligible`, and returns it with that namespace.
    pub fn pop(&mut self, is_eligible: impl Fn(u64) -> bool) -> Option<(u64, T)> {
        let index = self.namespaces.iter().position(|queue| is_eligible(queue.id))?;
        let mut namespace = self.namespaces.remove(index)?;
        namespace.callers.rotate_left(1);
        let (id, caller) = (namespace.id, namespace.callers.len() - 1);
        self.namespaces.push_back(namespace);
        Some((id, self.remove_at(self.namespaces.len() - 1, caller, 0)?))
    }

    /// Longest queue drop: removes the newest item of the largest caller in the largest namespace.
    pub fn shed(&mut self) -> Option<T> {
        let (namespace, queue) = self.namespaces.iter().enumerate().max_by_key(|(_, queue)| queue.len)?;
        let (caller, queue) = queue.callers.iter().enumerate().max_by_key(|(_, queue)| queue.items.len())?;
        self.remove_at(namespace, caller, queue.items.len() - 1)
    }

    /// Removes the first item of `tenant` that `matches`.
    pub fn remove(&mut self, tenant: Tenant, matches: impl Fn(&T) -> bool) -> Option<T> {
        let (namespace, queue) = self.namespaces.iter().enumerate().find(|(_, queue)| queue.id == tenant.namespace)?;
        let (caller, queue) = queue.callers.iter().enumerate().find(|(_, queue)| queue.id == tenant.caller)?;
        self.remove_at(namespace, caller, queue.items.iter().position(matches)?)
    }

    fn remove_at(&mut self, namespace: usize, caller: usize, index: usize) -> Option<T> {
        let queue = &mut self.namespaces[namespace];
        let item = queue.callers[caller].items.remove(index)?;
        self.len -= 1;
        queue.len -= 1;
        if queue.len == 0 {
            self.namespaces.remove(namespace);
        } else if queue.callers[caller].items.is_empty() {
            queue.callers.remove(caller);
        }
        Some(item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The digits of an item are its namespace, its caller and a serial number.
    fn queue_of(items: &[u64]) -> FairQueue<u64> {
        let mut queue = FairQueue::new();
        for &item in items {
            queue.push(Tenant { namespace: item / 100, caller: item / 10, has_neighbors: false }, item);
        }
        queue
    }

    fn drain(queue: &mut FairQueue<u64>, is_eligible: fn(u64) -> bool) -> Vec<u64> {
        std::iter::from_fn(|| queue.pop(is_eligible)).map(|(_, item)| item).collect()
    }

    #[test]
    fn namespaces_alternate_and_so_do_their_callers() {
        let mut queue = queue_of(&[111, 112, 113, 121, 131, 211, 212]);
        assert_eq!(drain(&mut queue, |_| true), [111, 211, 121, 212, 131, 112, 113]);
        assert_eq!((queue.len(), queue.namespaces.len()), (0, 0));
    }

    #[test]
    fn an_ineligible_namespace_blocks_no_other() {
        assert_eq!(drain(&mut queue_of(&[111, 211, 212]), |namespace| namespace != 1), [211, 212]);
    }

    #[test]
    fn the_largest_caller_of_the_largest_namespace_is_shed() {
        assert_eq!(queue_of(&[111, 112, 121, 131, 211, 212, 213]).shed(), Some(112));
    }
}
