//! Hierarchical round robin: between top-level namespaces, the namespaces of each, and their callers. FIFO for each caller. Pure.

use std::collections::VecDeque;

/// The owner of work. Ids are hashes: a collision only merges two shares.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tenant {
    /// The top-level namespace of the request, or root. Creating children gains it no share.
    pub namespace: u64,
    /// The namespace of the request, at any depth.
    pub descendant: u64,
    /// An entity, a token or a client address.
    pub caller: u64,
    /// Whether other top-level namespaces have sent requests recently, so that capacity is reserved for them.
    pub has_neighbors: bool,
}

/// A tree with the items in its leaves, and no empty branch. Searches are linear, because users bound the length.
#[derive(Debug)]
pub(crate) struct FairQueue<T> {
    id: u64,
    len: usize,
    /// In the order of their turns.
    branches: VecDeque<Self>,
    items: VecDeque<T>,
}

impl<T> FairQueue<T> {
    pub fn new() -> Self {
        Self { id: 0, len: 0, branches: VecDeque::new(), items: VecDeque::new() }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns the number of items that the request's own namespace had before.
    pub fn push(&mut self, tenant: Tenant, item: T) -> usize {
        self.len += 1;
        let namespace = self.grow(tenant.namespace).grow(tenant.descendant);
        namespace.grow(tenant.caller).items.push_back(item);
        namespace.len - 1
    }

    /// Removes the next item of a top-level namespace that `is_eligible`, and returns it with that namespace.
    pub fn pop(&mut self, is_eligible: impl Fn(u64) -> bool) -> Option<(u64, T)> {
        let index = self.branches.iter().position(|branch| is_eligible(branch.id))?;
        Some((self.branches[index].id, self.take_turn(index)?))
    }

    /// Longest queue drop: follows the largest branches, and removes the newest item.
    pub fn shed(&mut self) -> Option<T> {
        match self.branches.iter().enumerate().max_by_key(|(_, branch)| branch.len) {
            Some((index, _)) => self.take_from(index, Self::shed),
            None => self.take_item(self.len.checked_sub(1)?),
        }
    }

    /// Removes the first item of `tenant` that `matches`.
    pub fn remove(&mut self, tenant: Tenant, matches: impl Fn(&T) -> bool) -> Option<T> {
        self.remove_at(&[tenant.namespace, tenant.descendant, tenant.caller], &matches)
    }

    fn position(&self, id: u64) -> Option<usize> {
        self.branches.iter().position(|branch| branch.id == id)
    }

    /// Counts a new item in the branch `id`, and returns that.
    fn grow(&mut self, id: u64) -> &mut Self {
        let index = self.position(id).unwrap_or_else(|| {
            self.branches.push_back(Self { id, ..Self::new() });
            self.branches.len() - 1
        });
        let branch = &mut self.branches[index];
        branch.len += 1;
        branch
    }

    fn take_turn(&mut self, index: usize) -> Option<T> {
        let Some(branch) = self.branches.remove(index) else { return self.take_item(0) };
        self.branches.push_back(branch);
        self.take_from(self.branches.len() - 1, |branch| branch.take_turn(0))
    }

    fn remove_at(&mut self, path: &[u64], matches: &dyn Fn(&T) -> bool) -> Option<T> {
        match path {
            [] => self.take_item(self.items.iter().position(matches)?),
            [id, rest @ ..] => self.take_from(self.position(*id)?, |branch| branch.remove_at(rest, matches)),
        }
    }

    fn take_from(&mut self, index: usize, take: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let item = take(&mut self.branches[index])?;
        self.len -= 1;
        if self.branches[index].len == 0 {
            self.branches.remove(index);
        }
        Some(item)
    }

    fn take_item(&mut self, index: usize) -> Option<T> {
        let item = self.items.remove(index)?;
        self.len -= 1;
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
            queue.push(Tenant { namespace: item / 100, caller: item / 10, ..Tenant::default() }, item);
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
        assert_eq!((queue.len(), queue.branches.len()), (0, 0));
    }

    #[test]
    fn children_alternate_within_the_share_of_their_parent() {
        let mut queue = FairQueue::new();
        for item in [111, 112, 113, 121, 131, 211, 212] {
            queue.push(Tenant { namespace: item / 100, descendant: item / 10, caller: item, has_neighbors: false }, item);
        }
        assert_eq!(drain(&mut queue, |_| true), [111, 211, 121, 212, 131, 112, 113]);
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
