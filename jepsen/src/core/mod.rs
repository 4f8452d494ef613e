//! Values, operations, histories and seeds. Pure, and used by the simulator together with `check`.

mod call;
mod edn;
mod history;
mod json;
mod op;
mod recorder;
mod rng;
mod surroundings;
mod value;

pub use call::{Call, InvalidOperation, Outcome, calls};
pub use edn::EdnError;
pub use history::{Format, History, HistoryError};
pub use op::{Kind, Op, Process};
pub use recorder::{RecordError, Recorder};
pub use rng::Rng;
pub use surroundings::{BrokerHandler, BrokerRequest, PartialFault};
pub use value::Value;
