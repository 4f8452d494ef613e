//! Log streams for `sys/monitor`: each client receives lines from the level that it requests, which may be more verbose than the log's.
//!
//! Without clients, no line is formatted for them. A client that reads too slowly misses lines, so that the log never waits.

use std::io::{self, Write};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::broadcast::{self, Receiver, Sender, error::RecvError};
use tracing::Metadata;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::{Layer, Registry, filter, reload};

use super::logs::{Level, lines_to};

/// Lines that a client may be behind.
const LINES_BEHIND_MAX: usize = 4096;
/// Maximum number of clients. Each `debug` level costs CPU time.
const CLIENTS_MAX: usize = 16;

/// A line, with its level.
type LogLine = (tracing::Level, Arc<[u8]>);

/// Lines in one format.
struct Feed {
    lines: Sender<LogLine>,
    filter: reload::Handle<filter::Targets, Registry>,
    /// Levels of the clients.
    levels: Mutex<Vec<LevelFilter>>,
}

/// The feeds in plain text and in JSON.
static FEEDS: OnceLock<[Arc<Feed>; 2]> = OnceLock::new();

/// The log can't be followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MonitorError {
    /// The process doesn't log.
    #[error("this process has no log")]
    NoLog,
    /// The limit of clients is reached.
    #[error("{CLIENTS_MAX} clients follow the log already")]
    TooMany,
}

/// Lines of the log, from now on.
pub struct LogMonitor {
    feed: Arc<Feed>,
    lines: Receiver<LogLine>,
    level: LevelFilter,
}

impl LogMonitor {
    /// Follows the log of this process.
    ///
    /// # Errors
    /// See [`MonitorError`].
    pub fn start(level: Level, is_json: bool) -> Result<Self, MonitorError> {
        let feed = FEEDS.get().ok_or(MonitorError::NoLog)?[usize::from(is_json)].clone();
        let mut levels = feed.levels();
        if levels.len() >= CLIENTS_MAX {
            return Err(MonitorError::TooMany);
        }
        levels.push(level.filter());
        feed.apply(&levels);
        drop(levels);
        Ok(Self { lines: feed.lines.subscribe(), feed, level: level.filter() })
    }

    /// Returns the next line with its line end. Cancel-safe.
    pub async fn next(&mut self) -> Option<Arc<[u8]>> {
        loop {
            match self.lines.recv().await {
                Ok((level, line)) if self.level >= level => return Some(line),
                Ok(_) | Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return None,
            }
        }
    }
}

impl Drop for LogMonitor {
    fn drop(&mut self) {
        let mut levels = self.feed.levels();
        if let Some(at) = levels.iter().position(|level| *level == self.level) {
            levels.swap_remove(at);
        }
        self.feed.apply(&levels);
    }
}

impl Feed {
    fn levels(&self) -> MutexGuard<'_, Vec<LevelFilter>> {
        self.levels.lock()
    }

    /// Formats lines from the most verbose level of the clients.
    fn apply(&self, levels: &[LevelFilter]) {
        let level = Level::of(levels.iter().copied().max().unwrap_or(LevelFilter::OFF));
        if let Err(error) = self.filter.reload(level.targets(&Default::default())) {
            tracing::warn!(%error, "failed to change the log level of sys/monitor");
        }
    }
}

/// Creates the layers that write to the clients. The first call in a process determines the log that they follow.
pub(super) fn layers() -> Vec<Box<dyn Layer<Registry> + Send + Sync>> {
    let created = [false, true].map(|is_json| {
        let (filter, handle) = reload::Layer::new(Level::of(LevelFilter::OFF).targets(&Default::default()));
        let lines = broadcast::channel(LINES_BEHIND_MAX).0;
        let layer = lines_to(LineWriters(lines.clone()), is_json).with_filter(filter).boxed();
        (Arc::new(Feed { lines, filter: handle, levels: Mutex::default() }), layer)
    });
    let [(text, text_layer), (json, json_layer)] = created;
    let _ = FEEDS.set([text, json]);
    vec![text_layer, json_layer]
}

/// Creates a writer for each line.
struct LineWriters(Sender<LogLine>);

struct LineWriter<'a>(&'a Sender<LogLine>, tracing::Level);

impl<'a> MakeWriter<'a> for LineWriters {
    type Writer = LineWriter<'a>;

    fn make_writer(&'a self) -> Self::Writer {
        LineWriter(&self.0, tracing::Level::INFO)
    }

    fn make_writer_for(&'a self, metadata: &Metadata<'_>) -> Self::Writer {
        LineWriter(&self.0, *metadata.level())
    }
}

impl Write for LineWriter<'_> {
    /// A formatted line arrives in one call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // Fails without clients.
        let _ = self.0.send((self.1, line.into()));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[tokio::test]
    async fn clients_receive_lines_from_their_level() {
        let _log = tracing::subscriber::set_default(tracing_subscriber::registry().with(layers()));
        let mut debug = LogMonitor::start(Level::parse("debug").unwrap(), false).unwrap();
        let mut warn = LogMonitor::start(Level::parse("warn").unwrap(), false).unwrap();
        let mut json = LogMonitor::start(Level::INFO, true).unwrap();
        tracing::debug!(target: "coffer", "one");
        tracing::warn!(target: "coffer", number = 2, "two");
        let text = |line: Option<Arc<[u8]>>| String::from_utf8(line.unwrap().to_vec()).unwrap();
        assert!(text(debug.next().await).ends_with("one\n") && text(warn.next().await).contains("two"));
        let line: serde_json::Value = serde_json::from_str(&text(json.next().await)).unwrap();
        assert_eq!(line["fields"]["number"], 2);

        drop((debug, warn));
        assert_eq!(FEEDS.get().unwrap()[0].levels().len(), 0);
        let clients: Vec<_> = (0..CLIENTS_MAX).map(|_| LogMonitor::start(Level::INFO, false).unwrap()).collect();
        assert_eq!(LogMonitor::start(Level::INFO, false).err(), Some(MonitorError::TooMany));
        drop(clients);
    }
}
