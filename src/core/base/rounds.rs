//! Shared rounds of a read at another site. A caller gets the result of a round that began after its call. Rounds overlap, so it waits for
//! one round trip, and not also for the rest of the previous one.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep_until};

/// Minimum time between the starts of two rounds, which bounds their rate.
const SPACING: Duration = Duration::from_millis(2);

/// Single flight for callers that arrive at the same time.
pub struct Rounds<T>(Mutex<NextRound<T>>);

struct NextRound<T> {
    result: Arc<OnceCell<T>>,
    not_before: Option<Instant>,
}

impl<T> Default for Rounds<T> {
    fn default() -> Self {
        Self(Mutex::new(NextRound { result: Arc::default(), not_before: None }))
    }
}

impl<T: Clone> Rounds<T> {
    /// Returns the result of `round`, or of another caller's.
    ///
    /// Cancel-safe: if the caller that runs a round is dropped, another one runs its own.
    pub async fn join(&self, round: impl Future<Output = T>) -> T {
        let result = self.next().result.clone();
        let run = async {
            let not_before = self.next().not_before.filter(|time| *time > Instant::now());
            if let Some(time) = not_before {
                sleep_until(time).await;
            }
            self.close(&result);
            round.await
        };
        result.get_or_init(|| run).await.clone()
    }

    /// Sends later callers to the next round.
    fn close(&self, result: &Arc<OnceCell<T>>) {
        let mut next = self.next();
        if Arc::ptr_eq(&next.result, result) {
            *next = NextRound { result: Arc::default(), not_before: Some(Instant::now() + SPACING) };
        }
    }

    fn next(&self) -> MutexGuard<'_, NextRound<T>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn later_callers_share_a_round_while_an_earlier_one_runs() {
        let rounds = Rounds::default();
        let mut earlier = Box::pin(rounds.join(pending()));
        assert!(futures::poll!(&mut earlier).is_pending());
        rounds.next().not_before = Some(Instant::now() + Duration::from_millis(200));
        assert_eq!(tokio::join!(biased; rounds.join(ready(1)), rounds.join(ready(2))), (1, 1));
        assert_eq!(rounds.join(ready(3)).await, 3);
    }

    #[tokio::test]
    async fn a_cancelled_round_is_run_by_another_caller() {
        let rounds = Rounds::default();
        rounds.next().not_before = Some(Instant::now() + Duration::from_millis(200));
        let mut first = Box::pin(rounds.join(ready(1)));
        let mut second = Box::pin(rounds.join(ready(2)));
        assert!(futures::poll!(&mut first).is_pending() && futures::poll!(&mut second).is_pending());
        drop(first);
        assert_eq!(second.await, 2);
    }
}
