//! A secondary with a filter, and changes of the filter.

use super::*;
use crate::primary::filter::RowFilter;

/// Excludes rows with a prefix. A record that writes the row `moved` cannot be reduced.
struct Without(&'static str);

impl RowFilter for Without {
    fn id(&self) -> [u8; 32] {
        coffer_state_machine::item_hash(self.0, b"")
    }
    fn encoded(&self) -> Bytes {
        Bytes::from_static(self.0.as_bytes())
    }
    fn selects(&self, path: &str) -> bool {
        !path.starts_with(self.0)
    }
    fn check_moves(&self, _: &[Op]) -> Result<(), &'static str> {
        Ok(())
    }
    fn reduce(&self, ops: Vec<Op>) -> Result<Vec<Op>, &'static str> {
        if ops.iter().any(|op| &*op.key().path == "moved") {
            return Err("a row has moved");
        }
        Ok(ops.into_iter().filter(|op| self.selects(&op.key().path)).collect())
    }
}

/// Waits until the secondary has the selected rows of `primary`, and checks the hashes of its pages.
async fn has_rows_without(secondary: &Cluster, primary: &Cluster, prefix: &str) {
    let selected = || primary.rows().into_iter().filter(|(path, _)| !path.starts_with(prefix)).collect::<Vec<_>>();
    let equal = async {
        while secondary.at().wal != primary.at().wal || secondary.rows() != selected() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let status = || format!("{:?} {:?}", secondary.rows().len(), secondary.handle.describe());
    tokio::time::timeout(Duration::from_secs(20), equal).await.unwrap_or_else(|_| panic!("{}", status()));
}

fn set_filter(primary: &Cluster, prefix: Option<&'static str>) {
    *primary.record.filter.lock() = prefix;
    primary.handle.cut("eu");
}

pub(super) fn filter_without(prefix: &'static str) -> Arc<dyn RowFilter> {
    Arc::new(Without(prefix))
}

#[tokio::test]
async fn a_filtered_secondary_streams_its_rows_only() {
    let (primary, secondary) = pair();
    set_filter(&primary, Some("m/1"));
    has_rows_without(&secondary, &primary, "m/1").await;
    for n in 0..50 {
        primary.write(&format!("m/{n}"), "second");
    }
    has_rows_without(&secondary, &primary, "m/1").await;
    assert!(secondary.at().is_filtered() && secondary.at() != primary.at());
    assert_eq!(secondary.store.records_kept(WalLog::Performance).last, WalIndex(0));
    assert_eq!(secondary.record.learned_filter.lock().as_ref(), b"m/1");

    // It continues after a disconnect, without a comparison.
    let comparisons = || secondary.record.comparisons.load(Ordering::Relaxed);
    let before = comparisons();
    *secondary.link.is_down.lock() = true;
    secondary.link.cut.lock().cancel();
    primary.write("m/2", "while away");
    *secondary.link.is_down.lock() = false;
    has_rows_without(&secondary, &primary, "m/1").await;
    assert_eq!(comparisons(), before);
    // A row that changes sides requires one.
    primary.write("moved", "1");
    has_rows_without(&secondary, &primary, "m/1").await;
    assert_eq!(comparisons(), before + 1);
}

#[tokio::test]
async fn a_changed_filter_removes_and_adds_rows() {
    let (primary, secondary) = pair();
    secondary.becomes(&primary).await;
    set_filter(&primary, Some("m/1"));
    has_rows_without(&secondary, &primary, "m/1").await;
    set_filter(&primary, Some("m/2"));
    has_rows_without(&secondary, &primary, "m/2").await;
    set_filter(&primary, None);
    secondary.becomes(&primary).await;
}
