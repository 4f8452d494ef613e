//! Pending challenges of joining nodes. Pure, and bounded, because unauthenticated clients can request them.

use std::time::Duration;

use tokio::time::Instant;

use coffer_types::Secret;
use coffer_types::limits::{JOIN_CHALLENGE_TTL, JOIN_CHALLENGES_MAX};

/// Age up to which a challenge is sent again. The rest of its lifetime is for the answer.
const REUSE_MAX: Duration = Duration::from_secs(JOIN_CHALLENGE_TTL.as_secs() / 2);

#[derive(Debug)]
struct Challenge {
    server_id: String,
    answer: Secret<Vec<u8>>,
    issued_at: Instant,
}

/// Pending challenges, oldest first. A node has at most two valid ones.
#[derive(Debug, Default)]
pub(super) struct Challenges(Vec<Challenge>);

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
        if let Some(recent) = self.0.iter().position(|pending| pending.server_id == server_id && now < pending.issued_at + REUSE_MAX) {
            return &self.0[recent].answer;
        }
        if self.0.len() >= JOIN_CHALLENGES_MAX {
            self.0.remove(0);
        }
        self.0.push(Challenge { server_id: server_id.to_owned(), answer, issued_at: now });
        &self.0[self.0.len() - 1].answer
    }

    /// Checks the answer of `server_id`, once.
    pub(super) fn verify(&mut self, server_id: &str, answer: &[u8], now: Instant) -> ChallengeResult {
        self.0.retain(|pending| now < pending.issued_at + JOIN_CHALLENGE_TTL);
        let issued: Vec<Challenge> = self.0.extract_if(.., |pending| pending.server_id == server_id).collect();
        if issued.is_empty() {
            return ChallengeResult::Unexpected;
        }
        if issued.iter().any(|challenge| challenge.answer.ct_eq(answer)) { ChallengeResult::Right } else { ChallengeResult::Wrong }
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
    fn a_second_challenge_does_not_invalidate_the_first() {
        for (delay, second, given) in [(Duration::ZERO, 1, 1), (REUSE_MAX, 2, 1), (REUSE_MAX, 2, 2)] {
            let (mut challenges, now) = (Challenges::default(), Instant::now());
            challenges.expect("a", answer(1), now);
            assert!(challenges.expect("a", answer(2), now + delay).ct_eq(&[second; 16]));
            assert_eq!(challenges.verify("a", &[given; 16], now + delay), ChallengeResult::Right);
            assert_eq!(challenges.verify("a", &[second; 16], now + delay), ChallengeResult::Unexpected);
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
