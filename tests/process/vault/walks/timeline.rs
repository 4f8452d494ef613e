//! Maps times to requests. A tolerance in seconds would hide a wrong time on a fast machine, where a whole walk is within it.

use std::time::Duration;

use jiff::Timestamp;

#[derive(Default)]
pub struct Timeline {
    /// The start of each request, in milliseconds.
    starts: Vec<i64>,
}

impl Timeline {
    pub fn begin_request(&mut self) {
        // Coffer's times have no smaller unit, so two requests must not share a millisecond.
        std::thread::sleep(Duration::from_millis(1));
        self.starts.push(Timestamp::now().as_millisecond());
    }

    /// Returns the number of the request that ran at `time`, or zero for the set-up. `None` for a future time, or one in whole seconds.
    pub fn request_at(&self, time: Timestamp) -> Option<usize> {
        let is_exact = time.subsec_nanosecond() != 0 && time <= Timestamp::now();
        is_exact.then(|| self.starts.partition_point(|start| *start <= time.as_millisecond()))
    }
}

#[test]
fn an_exact_time_belongs_to_one_request() {
    let timeline = Timeline { starts: vec![1002, 1004] };
    let requests = [1001, 1002, 1003, 1004, 2000].map(|ms| timeline.request_at(Timestamp::from_millisecond(ms).unwrap()));
    assert_eq!(requests, [Some(0), Some(1), Some(1), Some(2), None]);
}
