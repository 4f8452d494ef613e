//! Failpoint actions: nothing, kill the process, sleep, or fail. Set by the variable `COFFER_FAILPOINTS`
//! (`log-sync.before=kill:3;purge.after=sleep:50`), by the admin socket, or by a hook of the simulator.

use std::cell::RefCell;
use std::rc::Rc;
use std::str::FromStr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::points::POINTS;

/// Environment variable with the actions at the start of the process.
const VARIABLE: &str = "COFFER_FAILPOINTS";
/// Longest sleep per hit.
const SLEEP_MS_MAX: u64 = 60_000;

/// Action of a failpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Action {
    /// No action.
    #[default]
    Off,
    /// Kills the process at this hit. Hits are counted from 1 after the action was set.
    Kill(u64),
    /// Panics at this hit, as a bug in a library would.
    Panic(u64),
    /// Blocks the thread for this time at every hit.
    Sleep(Duration),
    /// Fails at this hit, or at every hit if zero. Ignored by functions that cannot return an error.
    Error(u64),
}

/// Result of a hit for the calling function.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailpointOutcome {
    /// Continue.
    Pass,
    /// Return the error.
    Fail,
}

impl FromStr for Action {
    type Err = String;

    /// Parses `off`, `kill`, `kill:3`, `panic`, `panic:3`, `sleep:50` (milliseconds), `error` or `error:2`.
    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || format!("unknown action {text:?}, expected off, kill[:hit], panic[:hit], sleep:ms or error[:hit]");
        let (word, number) = match text.split_once(':') {
            Some((word, number)) => (word, Some(number.parse::<u64>().map_err(|_| invalid())?)),
            None => (text, None),
        };
        match (word, number) {
            ("off", None) => Ok(Self::Off),
            ("kill", number) => Ok(Self::Kill(number.unwrap_or(1).max(1))),
            ("panic", number) => Ok(Self::Panic(number.unwrap_or(1).max(1))),
            ("sleep", Some(millis)) => Ok(Self::Sleep(Duration::from_millis(millis.min(SLEEP_MS_MAX)))),
            ("error", number) => Ok(Self::Error(number.unwrap_or(0))),
            _ => Err(invalid()),
        }
    }
}

/// Action of a failpoint, and the number of hits before it was set.
#[derive(Default)]
struct Armed {
    action: Action,
    since: u64,
}

/// Hits since the process started, in the order of [`POINTS`].
static HITS: [AtomicU64; POINTS.len()] = [const { AtomicU64::new(0) }; POINTS.len()];

fn armed() -> MutexGuard<'static, Vec<Armed>> {
    static ARMED: OnceLock<Mutex<Vec<Armed>>> = OnceLock::new();
    let armed = ARMED.get_or_init(|| {
        let mut armed: Vec<Armed> = POINTS.iter().map(|_| Armed::default()).collect();
        for setting in std::env::var(VARIABLE).unwrap_or_default().split(';').filter(|setting| !setting.trim().is_empty()) {
            match read(setting) {
                Ok((at, action)) => armed[at].action = action,
                // Don't start with a part of the settings: that would be a different test.
                Err(error) => refuse_to_start(&error),
            }
        }
        Mutex::new(armed)
    });
    armed.lock()
}

fn refuse_to_start(error: &str) -> ! {
    eprintln!("{VARIABLE}: {error}");
    std::process::exit(2)
}

fn read(setting: &str) -> Result<(usize, Action), String> {
    let (name, action) = setting.split_once('=').ok_or_else(|| format!("{setting:?} is not name=action"))?;
    Ok((index_of(name.trim())?, action.trim().parse()?))
}

fn index_of(name: &str) -> Result<usize, String> {
    POINTS.iter().position(|point| point.name == name).ok_or_else(|| format!("unknown failpoint {name:?}"))
}

/// Sets the action of a failpoint.
///
/// # Errors
/// If the name is unknown.
pub fn arm(name: &str, action: Action) -> Result<(), String> {
    let at = index_of(name)?;
    armed()[at] = Armed { action, since: HITS[at].load(Ordering::Relaxed) };
    Ok(())
}

/// Returns the number of hits of each failpoint since the process started, in the order of [`POINTS`].
pub fn hits() -> Vec<(&'static str, u64)> {
    POINTS.iter().zip(&HITS).map(|(point, hits)| (point.name, hits.load(Ordering::Relaxed))).collect()
}

/// Replaces the actions of the process on one thread.
type Hook = Rc<dyn Fn(&'static str) -> FailpointOutcome>;

thread_local! {
    static HOOK: RefCell<Option<Hook>> = const { RefCell::new(None) };
}

/// Sets the hook of this thread. Failpoints on this thread call it instead of the process's actions, so that the simulator kills a host and
/// not the process.
pub fn hook(hook: impl Fn(&'static str) -> FailpointOutcome + 'static) {
    HOOK.set(Some(Rc::new(hook)));
}

/// Removes the hook of this thread.
pub fn unhook() {
    HOOK.set(None);
}

/// Records a hit and runs the action. Called by [`crate::failpoint!`].
///
/// # Panics
/// If the name is not in [`POINTS`].
pub fn hit(name: &'static str) -> FailpointOutcome {
    let at = index_of(name).expect("every failpoint is in the table");
    let count = HITS[at].fetch_add(1, Ordering::Relaxed) + 1;
    // Clone the hook first: it may hit failpoints itself.
    if let Some(hook) = HOOK.with_borrow(Clone::clone) {
        return hook(name);
    }
    let (action, count) = {
        let armed = armed();
        (armed[at].action, count - armed[at].since)
    };
    match action {
        Action::Kill(hit) if hit == count => {
            eprintln!("failpoint {name} kills this process at hit {count}");
            std::process::abort()
        }
        Action::Panic(hit) if hit == count => panic!("failpoint {name} panics"),
        Action::Sleep(time) => {
            std::thread::sleep(time);
            FailpointOutcome::Pass
        }
        Action::Error(hit) if hit == 0 || hit == count => FailpointOutcome::Fail,
        Action::Off | Action::Kill(_) | Action::Panic(_) | Action::Error(_) => FailpointOutcome::Pass,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_actions() {
        assert_eq!("off".parse(), Ok(Action::Off));
        assert_eq!("kill".parse(), Ok(Action::Kill(1)));
        assert_eq!("kill:3".parse(), Ok(Action::Kill(3)));
        assert_eq!("sleep:50".parse(), Ok(Action::Sleep(Duration::from_millis(50))));
        assert_eq!("sleep:999999999".parse(), Ok(Action::Sleep(Duration::from_millis(SLEEP_MS_MAX))));
        assert_eq!("error".parse(), Ok(Action::Error(0)));
        for invalid in ["", "kill:", "kill:-1", "sleep", "off:1", "KILL", "kill:3:4"] {
            assert!(invalid.parse::<Action>().is_err(), "{invalid}");
        }
    }

    #[test]
    fn an_error_action_fails_at_the_configured_hit() {
        let failing = || -> Result<(), &'static str> {
            crate::failpoint!("test.failing", "told to");
            Ok(())
        };
        assert_eq!(failing(), Ok(()));
        arm("test.failing", Action::Error(2)).unwrap();
        assert_eq!([failing(), failing(), failing()], [Ok(()), Err("told to"), Ok(())]);
        arm("test.failing", Action::Off).unwrap();
        assert_eq!(failing(), Ok(()));
        assert!(arm("no such point", Action::Off).is_err());
    }

    #[test]
    fn a_hook_affects_only_its_own_thread() {
        let names = Rc::new(RefCell::new(Vec::new()));
        let recorded = names.clone();
        hook(move |name| {
            recorded.borrow_mut().push(name);
            FailpointOutcome::Fail
        });
        assert_eq!(hit("test.hooked"), FailpointOutcome::Fail);
        assert_eq!(std::thread::spawn(|| hit("test.hooked")).join().unwrap(), FailpointOutcome::Pass);
        unhook();
        assert_eq!(hit("test.hooked"), FailpointOutcome::Pass);
        assert_eq!(*names.borrow(), ["test.hooked"]);
    }

    #[test]
    fn names_are_unique() {
        for (at, point) in POINTS.iter().enumerate() {
            assert_eq!(index_of(point.name), Ok(at));
        }
    }
}
