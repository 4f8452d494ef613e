//! Tests of the benchmark's own code: ledger, quantiles, HTTP framing, network simulation, lag computation, plot axes and temporary folders.
//!
//! Compiles the files of the benchmark. Not here: the measurements (`make bench`).
#![allow(dead_code, missing_docs, clippy::unwrap_used, reason = "tests, of some functions of each file")]

#[path = "../benches/scoreboard/page/axis.rs"]
mod axis;
#[path = "../benches/scoreboard/load/framing.rs"]
mod framing;
#[path = "../benches/scoreboard/load/latencies.rs"]
mod latencies;
#[path = "../benches/scoreboard/load/ledger.rs"]
mod ledger;
#[path = "../benches/scoreboard/wan/line.rs"]
mod line;
#[path = "../benches/scoreboard/wan/pump.rs"]
mod pump;
#[path = "../benches/scoreboard/wan/relay.rs"]
mod relay;
#[path = "../benches/scoreboard/lag/samples.rs"]
mod samples;
#[path = "../benches/scoreboard/scratch.rs"]
mod scratch;

/// Replacement for the module that the axes use.
mod table {
    pub fn short(value: f64) -> String {
        value.to_string()
    }
}

type Timestamps = Vec<(u64, u64)>;

mod line_tests {
    use std::time::Duration;

    use super::line::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn data_arrives_after_delay_and_bandwidth_limit() {
        let line = LinkModel { delay: 20 * MS, bytes_per_s: 1_000_000, loss: 0.0 };
        let mut direction = Direction::new(1);
        let first = direction.arrival(&line, 5 * MS, 10_000, Duration::ZERO);
        assert_eq!(first, 35 * MS);
        // Connections share the bandwidth.
        assert_eq!(direction.arrival(&line, 6 * MS, 1000, Duration::ZERO), 36 * MS);
        // An idle link sends immediately.
        assert_eq!(direction.arrival(&line, 100 * MS, 1000, first), 121 * MS);
    }

    #[test]
    fn packet_loss_delays_later_data() {
        let line = LinkModel { delay: 20 * MS, bytes_per_s: 0, loss: 1.0 };
        let mut direction = Direction::new(1);
        let held = direction.arrival(&line, Duration::ZERO, 100, Duration::ZERO);
        assert_eq!((held, direction.stalls), (260 * MS, 1));
        assert_eq!(direction.arrival(&LinkModel { loss: 0.0, ..line }, MS, 100, held), held);
    }

    #[test]
    fn packet_loss_has_the_configured_frequency() {
        let line = LinkModel { loss: 0.01, ..LinkModel::default() };
        let mut direction = Direction::new(7);
        for _ in 0..100_000 {
            direction.arrival(&line, Duration::ZERO, 1, Duration::ZERO);
        }
        assert!((900..1100).contains(&direction.stalls), "{}", direction.stalls);
    }
}

mod relay_tests {
    use std::io::{Read, Write};
    use std::net::{Shutdown, TcpListener, TcpStream};
    use std::time::{Duration, Instant};

    use super::line::LinkModel;
    use super::relay::*;

    /// Starts an echo server and connects to it through `relay`.
    fn echo(relay: &Relay) -> TcpStream {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let far = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut back = stream.try_clone().unwrap();
            let _ = std::io::copy(&mut stream, &mut back);
            let _ = back.shutdown(Shutdown::Write);
        });
        TcpStream::connect(relay.door(&far).unwrap()).unwrap()
    }

    fn ping(stream: &mut TcpStream) -> Duration {
        let start = Instant::now();
        stream.write_all(b"ping").unwrap();
        stream.read_exact(&mut [0; 4]).unwrap();
        start.elapsed()
    }

    #[test]
    fn the_relay_forwards_all_data() {
        let relay = Relay::new();
        relay.wire.state().line = LinkModel { delay: Duration::from_millis(3), bytes_per_s: 0, loss: 0.01 };
        let mut stream = echo(&relay);
        let sent: Vec<u8> = (0..3_000_000_u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
        let mut sender = stream.try_clone().unwrap();
        let copy = sent.clone();
        let sending = std::thread::spawn(move || {
            sender.write_all(&copy).unwrap();
            sender.shutdown(Shutdown::Write).unwrap();
        });
        let mut received = Vec::new();
        stream.read_to_end(&mut received).unwrap();
        sending.join().unwrap();
        assert!(received == sent, "{} of {} bytes", received.len(), sent.len());
        assert_eq!(relay.wire.state().bytes, [sent.len() as u64; 2]);
    }

    #[test]
    fn the_delay_applies_in_both_directions_and_can_change() {
        let relay = Relay::new();
        let mut stream = echo(&relay);
        ping(&mut stream);
        relay.wire.state().line.delay = Duration::from_millis(20);
        assert!(ping(&mut stream) >= Duration::from_millis(40));
    }

    #[test]
    fn an_outage_delays_data_and_loses_nothing() {
        let relay = Relay::new();
        let mut stream = echo(&relay);
        ping(&mut stream);
        relay.wire.cut(true);
        stream.write_all(b"ping").unwrap();
        stream.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
        assert!(stream.read_exact(&mut [0; 4]).is_err());
        relay.wire.cut(false);
        stream.set_read_timeout(None).unwrap();
        let mut received = [0; 4];
        stream.read_exact(&mut received).unwrap();
        assert_eq!(&received, b"ping");
    }

    #[test]
    fn both_sides_detect_a_closed_connection() {
        let relay = Relay::new();
        let mut stream = echo(&relay);
        ping(&mut stream);
        relay.hang_up();
        assert!(matches!(stream.read(&mut [0; 1]), Ok(0) | Err(_)));
    }
}

mod samples_tests {
    use super::samples::*;

    const MS: u64 = 1_000_000;

    #[test]
    fn a_skipped_marker_was_visible_no_later_than_the_next_one() {
        let acknowledged = vec![(1, MS), (2, 2 * MS), (4, 4 * MS), (5, 5 * MS)];
        let seen = vec![(2, 7 * MS), (3, 8 * MS), (4, 9 * MS)];
        let lags = Lags::pair(&acknowledged, &seen);
        assert_eq!(lags.samples, [(MS, 6000), (2 * MS, 5000), (4 * MS, 5000)]);
        assert_eq!(lags.unseen, 1);
        assert!(lags.invalid_reason().is_some());
    }

    #[test]
    fn a_marker_visible_before_its_acknowledgment_has_no_lag() {
        assert_eq!(Lags::pair(&vec![(1, 5 * MS)], &vec![(1, 4 * MS)]).samples, [(5 * MS, 0)]);
    }

    #[test]
    fn the_lag_is_the_age_of_the_oldest_invisible_marker() {
        let lags = Lags::pair(&vec![(1, MS), (2, 3 * MS), (3, 20 * MS)], &vec![(2, 10 * MS)]);
        let at = |ms: u64| lags.behind_us(ms * MS);
        assert_eq!([at(0), at(4), at(9), at(11), at(22)], [0, 3000, 8000, 0, 2000]);
    }

    #[test]
    fn lag_counts_have_three_digits_and_are_never_rounded_down() {
        let lags = Lags::pair(&vec![(1, 0), (2, 0), (3, 0)], &vec![(1, 123_000), (2, 1_234_000), (3, 98_701_000)]);
        assert_eq!(lags.counts(), [(123, 1), (1240, 1), (98_800, 1)]);
    }
}

mod axis_tests {
    use super::axis::*;

    fn check(spread: Spread, values: &[f64], ticks: &[f64]) {
        let axis = Axis::of(spread, values.iter().copied(), 100.0);
        let tick_values: Vec<f64> = axis.ticks().into_iter().map(|(value, _)| (value * 1e9).round() / 1e9).collect();
        assert_eq!(tick_values, ticks, "{spread:?} {values:?}");
        assert!(values.iter().all(|value| (0.0..=100.0).contains(&axis.position(*value))));
    }

    #[test]
    fn an_axis_contains_all_values_and_has_round_limits() {
        check(Spread::Even, &[3.0, 9.2], &[0.0, 2.0, 4.0, 6.0, 8.0, 10.0]);
        check(Spread::Even, &[], &[0.0, 0.2, 0.4, 0.6, 0.8, 1.0]);
        check(Spread::Powers, &[1.1, 48.0], &[1.0, 2.0, 5.0, 10.0, 20.0, 50.0]);
        check(Spread::Powers, &[0.0, 7.0], &[5.0, 10.0]);
        check(Spread::Nines, &[], &[0.5, 0.9, 0.99]);
        check(Spread::Nines, &[0.2, 0.999], &[0.5, 0.9, 0.99, 0.999]);
    }

    #[test]
    fn shares_with_more_nines_have_equal_distances() {
        let axis = Axis::of(Spread::Nines, [0.9999].into_iter(), 100.0);
        let positions: Vec<f64> = [0.0, 0.9, 0.99, 0.999, 0.9999].map(|share| axis.position(share).round()).to_vec();
        assert_eq!(positions, [0.0, 25.0, 50.0, 75.0, 100.0]);
    }
}

mod load_tests {
    use std::time::Duration;

    use super::framing::{Framing, head, joined};
    use super::latencies::{Latencies, quantile};
    use super::ledger::{Entry, Ledger};

    #[test]
    fn the_ledger_detects_lost_writes_but_not_lost_responses() {
        // Ten attempts, eight acknowledged, the last one as the ninth.
        let entry = Entry { attempts: 10, acknowledged: 8, last_acknowledged: 9, contended: false };
        let check = |attempt, versions, is_consistent| {
            assert_eq!(entry.is_consistent(attempt, versions), is_consistent, "attempt {attempt}, {versions} versions")
        };
        check(9, 8, true);
        // The tenth attempt was executed, and its response lost in the crash.
        check(10, 9, true);
        check(10, 10, true);
        // The last acknowledged write is missing.
        check(8, 8, false);
        // The newest write exists, but an earlier one is missing.
        check(9, 7, false);
        check(10, 7, false);
        // More versions than attempts.
        check(11, 10, false);
        check(10, 11, false);
        let contended = Entry { contended: true, ..entry };
        assert!(contended.is_consistent(3, 8), "any concurrent write may be the newest");
        assert!(!contended.is_consistent(3, 7), "but no write may be missing");
    }

    #[test]
    fn a_ledger_round_trips() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("ledger");
        assert_eq!(Ledger::read(&path).unwrap(), Ledger::default());
        let written = Ledger { keys: vec![Entry { attempts: 3, acknowledged: 2, last_acknowledged: 2, contended: true }] };
        written.write(&path).unwrap();
        assert_eq!(Ledger::read(&path).unwrap(), written);
    }

    #[test]
    fn quantiles_are_correct() {
        let counts = [(10, 50), (20, 49), (5000, 1)];
        let check = |share, expected| assert_eq!(quantile(&counts, share), Some(expected), "{share}");
        check(0.0, 10.0);
        check(0.5, 10.0);
        check(0.51, 20.0);
        check(0.99, 20.0);
        check(0.991, 5000.0);
        check(1.0, 5000.0);
        assert_eq!(quantile(&[], 0.5), None);
    }

    #[test]
    fn latencies_keep_three_digits_and_every_count() {
        let mut latencies = Latencies::new();
        for micros in [0, 1, 150, 150, 12_345, 700_000_000] {
            latencies.record(Duration::from_micros(micros));
        }
        let counts = latencies.counts();
        assert_eq!(latencies.count(), 6);
        assert_eq!(counts.iter().map(|(_, count)| count).sum::<u64>(), 6);
        assert_eq!(&counts[..2], &[(1, 2), (150, 2)]);
        assert!((12_330..12_360).contains(&counts[2].0), "{counts:?}");
        assert!(counts[3].0 >= 599_000_000, "the maximum is preserved: {counts:?}");
    }

    #[test]
    fn framing_depends_on_the_response_headers() {
        let sized = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\nContent-Length: 12";
        assert_eq!(head(sized.as_bytes()), Some((200, Framing::Bytes(12))));
        assert_eq!(head(b"HTTP/1.1 204 No Content\r\ndate: x"), Some((204, Framing::Bytes(0))));
        assert_eq!(head(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked"), Some((200, Framing::Chunks)));
        assert_eq!(head(b"garbage"), None);
        assert_eq!(joined(b"3\r\nabc\r\nA\r\n0123456789\r\n0\r\n\r\n").as_deref(), Some(&b"abc0123456789"[..]));
        assert_eq!(joined(b"3\r\nab"), None);
    }
}

mod scratch_tests {
    use super::scratch::Scratch;

    #[test]
    fn sweep_removes_only_later_folders() {
        let root = tempfile::tempdir().unwrap();
        let scratch = Scratch::new(root.path());
        let make = |name: &str| {
            let path = scratch.subfolder(name);
            std::fs::create_dir(&path).unwrap();
            std::fs::write(path.join("data"), "").unwrap();
            path
        };
        let lasting = make("primary");
        let count = scratch.created();
        let removed = make("primary");
        // Named, but never created.
        scratch.subfolder("ledger");
        scratch.sweep(count).unwrap();
        assert!(lasting.join("data").exists() && !removed.exists());
        assert_ne!(scratch.subfolder("primary"), removed);
        scratch.sweep(0).unwrap();
        assert!(!lasting.exists());
    }
}
