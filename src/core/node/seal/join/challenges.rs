//! Pending challenges of joining nodes. Pure, and bounded, because unauthenticated clients can request them.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use coffer_types::Secret;
use coffer_types::limits::{JOIN_CHALLENGE_TTL, JOIN_CHALLENGES_MAX};

/// Age up to which a challenge is sent again. The rest of its lifetime is for the answer.
const REUSE_MAX: Duration = Duration::from_secs(JOIN_CHALLENGE_TTL.as_secs() / 2);

/// A pending challenge.
#[derive(Debug, Default)]
pub(super) struct Challenges(BTreeMap<String, (Secret<Vec<u8>>, Instant)>);

/// Result of checking an answer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ChallengeResult {
    /// The answer is right.
    Right,
    /// The answer is wrong. The challenge can't be used again.
    Wrong,
    /// The challenge doesn't exist, or has expired.
    Unexpected,
}

impl Challenges {
    /// Returns the answer that `server_id` must give: that of a recent challenge, or else `answer`. A joining node requests challenges
    /// concurrently, and none may invalidate another. Evicts the oldest challenge if there are too many.
    pub(super) fn expect(&mut self, server_id: &str, answer: Secret<Vec<u8>>, now: Instant) -> &Secret<Vec<u8>> {
        self.0.retain(|id, (_, at)| now.saturating_duration_since(*at) < if id == server_id { REUSE_MAX } else { JOIN_CHALLENGE_TTL });
        if !self.0.contains_key(server_id) && self.0.len() >= JOIN_CHALLENGES_MAX {
            let oldest = self.0.iter().min_by_key(|(_, (_, at))| *at).map(|(id, _)| id.clone());
            oldest.map(|id| self.0.remove(&id));
        }
        &self.0.entry(server_id.to_owned()).or_insert((answer, now)).0
    }

    /// Checks the answer of `server_id`, once.
    pub(super) fn verify(&mut self, server_id: &str, answer: &[u8], now: Instant) -> ChallengeResult {
        let found = self.0.remove(server_id);
        let Some((expected, at)) = found else { return ChallengeResult::Unexpected };
        if now.saturating_duration_since(at) >= JOIN_CHALLENGE_TTL {
            return ChallengeResult::Unexpected;
        }
        if expected.ct_eq(answer) { ChallengeResult::Right } else { ChallengeResult::Wrong }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(byte: u8) -> Secret<Vec<u8>> {
        Secret::new(vec![byte; 16])
    }

    #[test]
    fn an_answer_is_checked_once() {
        let (mut challenges, now) = (Challenges::default(), Instant::now());
        challenges.expect("a", answer(1), now);
        assert_eq!(challenges.verify("b", &[1; 16], now), ChallengeResult::Unexpected);
        assert_eq!(challenges.verify("a", &[2; 16], now), ChallengeResult::Wrong);
        assert_eq!(challenges.verify("a", &[1; 16], now), ChallengeResult::Unexpected);
        challenges.expect("a", answer(1), now);
        assert_eq!(challenges.verify("a", &[1; 16], now), ChallengeResult::Right);
    }

    #[test]
    fn a_second_challenge_replaces_only_an_old_one() {
        for (delay, expected) in [(Duration::ZERO, [1; 16]), (REUSE_MAX, [2; 16])] {
            let (mut challenges, now) = (Challenges::default(), Instant::now());
            challenges.expect("a", answer(1), now);
            assert!(challenges.expect("a", answer(2), now + delay).ct_eq(&expected));
            assert_eq!(challenges.verify("a", &expected, now + delay), ChallengeResult::Right);
        }
    }

    #[test]
    fn challenges_expire() {
        let (mut challenges, now) = (Challenges::default(), Instant::now());
        challenges.expect("a", answer(1), now);
        assert_eq!(challenges.verify("a", &[1; 16], now + JOIN_CHALLENGE_TTL), ChallengeResult::Unexpected);
    }

    #[test]
    fn the_number_of_pending_challenges_is_limited() {
        let (mut challenges, now) = (Challenges::default(), Instant::now());
        for number in 0..10 * JOIN_CHALLENGES_MAX {
            challenges.expect(&format!("{number}"), answer(1), now + Duration::from_millis(number as u64));
        }
        assert_eq!(challenges.0.len(), JOIN_CHALLENGES_MAX);
        let last = format!("{}", 10 * JOIN_CHALLENGES_MAX - 1);
        assert_eq!(challenges.verify(&last, &[1; 16], now + Duration::from_secs(1)), ChallengeResult::Right);
    }
}
