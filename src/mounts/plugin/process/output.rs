//! Output of a plugin: its log lines go to the server's log, at a limited rate. Other output is dropped.

use std::time::Duration;

use serde_json::{Map, Value};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::time::{Instant, sleep_until};
use tonic::transport::Channel;
use tracing::Level;
use tracing::level_filters::LevelFilter;

use crate::metrics;
use crate::wire::process::Empty;
use crate::wire::process::grpc_stdio_client::GrpcStdioClient;

/// Longer lines are split.
const LINE_BYTES_MAX: u64 = 4096;
const LOGGED_LINES_PER_SECOND: usize = 100;
/// A plugin that writes more is slowed down, so that reading costs the server little.
const READS_PER_SECOND: usize = 5000;

/// Counts within one second.
struct Window {
    end: Instant,
    reads: usize,
    logged: usize,
}

impl Window {
    fn new() -> Self {
        Self { end: Instant::now() + Duration::from_secs(1), reads: 0, logged: 0 }
    }

    async fn throttle(&mut self) {
        if self.reads >= READS_PER_SECOND {
            sleep_until(self.end).await;
        }
        if Instant::now() >= self.end {
            *self = Self::new();
        }
        self.reads += 1;
    }
}

/// Logs lines until the pipe is closed.
pub(super) async fn log(plugin: String, pipe: impl AsyncRead + Unpin) {
    let (mut pipe, mut window, mut line) = (BufReader::new(pipe), Window::new(), Vec::new());
    let dropped = metrics::dropped_log_lines(&plugin);
    while let Ok(1..) = (&mut pipe).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await {
        window.throttle().await;
        if window.logged >= LOGGED_LINES_PER_SECOND {
            dropped.increment(1);
        } else {
            let (level, text) = parse(&line);
            window.logged += usize::from(level <= LevelFilter::current());
            match level {
                Level::ERROR => tracing::error!(plugin, text, "plugin log"),
                Level::WARN => tracing::warn!(plugin, text, "plugin log"),
                Level::INFO => tracing::info!(plugin, text, "plugin log"),
                _ => tracing::debug!(plugin, text, "plugin log"),
            }
        }
        line.clear();
    }
}

fn parse(line: &[u8]) -> (Level, String) {
    let Ok(mut fields) = serde_json::from_slice::<Map<String, Value>>(line) else {
        let text = String::from_utf8_lossy(line).trim_end().to_owned();
        let is_fatal = ["panic: ", "fatal error: ", "[ERROR]"].iter().any(|prefix| text.starts_with(prefix));
        return (if is_fatal { Level::ERROR } else { Level::DEBUG }, text);
    };
    let text = |name: &str| fields.get(name).and_then(Value::as_str).unwrap_or_default();
    let (level, message) = (text("@level").parse().unwrap_or(Level::DEBUG), text("@message").to_owned());
    fields.retain(|name, _| !name.starts_with('@'));
    (level, if fields.is_empty() { message } else { format!("{message} {}", Value::Object(fields)) })
}

/// Drops output until the pipe is closed.
pub(super) async fn drain_pipe(mut pipe: impl AsyncRead + Unpin) {
    let (mut window, mut buffer) = (Window::new(), [0; 1024]);
    while let Ok(1..) = pipe.read(&mut buffer).await {
        window.throttle().await;
    }
}

/// Drops what a Go plugin prints, until the connection is closed.
pub(super) async fn drain_stream(channel: Channel) {
    let Ok(mut stream) = GrpcStdioClient::new(channel).max_decoding_message_size(64 * 1024).stream_stdio(Empty {}).await else { return };
    let mut window = Window::new();
    while let Ok(Some(_)) = stream.get_mut().message().await {
        window.throttle().await;
    }
}
