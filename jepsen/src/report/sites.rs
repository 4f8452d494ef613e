//! The sites of a set: each one's role, what it reports about a failover, and the errors of its clients.

use super::bands;
use super::load::{Outcome, Run, Sample};
use super::nodes::stretches;
use super::page::Part;
use super::svg::{Plot, Time};

/// Height of the rows with the names of the faults.
const HEAD: f64 = 40.0;
const STRIP: f64 = 17.0;
/// Height of a site: three strips, and a gap.
const ROW: f64 = STRIP * 3.0 + 14.0;
/// Width of a letter.
const LETTER: f64 = 5.2;
/// Style classes, with their names.
const KEYS: [(&str, &str); 7] = [
    ("primary", "primary"),
    ("standby", "secondary"),
    ("paused", "replaced primary"),
    ("active", "ready"),
    ("sealed", "not ready"),
    ("fail", "request failed"),
    ("info", "outcome unknown"),
];

/// Draws the plot; nothing for a single cluster.
pub fn draw(run: &Run, behind: &dyn Fn(f64) -> String) -> Option<Part> {
    let sites = Some(run.clusters()).filter(|sites| sites.len() > 1)?;
    let (time, height) = (Time { span: run.span }, HEAD + ROW * sites.len() as f64);
    let mut plot = Plot::new("sites", height, &behind(height));
    bands::name(&bands::bands(&run.history), time, &mut plot);
    for (number, site) in sites.into_iter().enumerate() {
        let tracks = Vec::from_iter(run.tracks.iter().filter(|track| track.cluster == site));
        let mut samples = Vec::from_iter(tracks.iter().flat_map(|track| &track.samples).filter(|sample| sample.mode.is_some()).cloned());
        samples.sort_by(|a, b| a.at.total_cmp(&b.at));

        let top = HEAD + ROW * number as f64;
        for (row, label) in ["role", "reports", "errors"].into_iter().enumerate() {
            plot.label(top + STRIP * (row as f64 + 0.5), &format!("{site}: {label}"));
        }
        strip(&mut plot, &samples, time, top, role);
        strip(&mut plot, &samples, time, top + STRIP, claim);
        let is_of_site = |node: &String| tracks.iter().any(|track| track.node == *node);
        for call in run.calls.iter().filter(|call| call.outcome != Outcome::Ok && call.node.as_ref().is_some_and(is_of_site)) {
            plot.dot(call.outcome.name(), time.x(call.ended.unwrap_or(call.began)), top + STRIP * 2.5, &call.text);
        }
    }
    let keys = KEYS.map(|(class, name)| format!("<span class=\"key\"><i class=\"{class}\"></i>{name}</span>")).concat();
    let about = "What the active node of each site reports; a gap has none. Ready means that writes would resume in time if the primary \
                 were lost now. The errors are those of the clients that prefer the site, with expected ones, such as a revoked token's."
        .to_owned();
    Some(Part { title: "Sites", about, body: format!("<p class=\"legend\">{keys}</p>{}", plot.finish(time)) })
}

/// Returns the style class and the text of a sample.
type Describe = fn(&Sample) -> Option<(&'static str, String)>;

fn role(sample: &Sample) -> Option<(&'static str, String)> {
    Some(match sample.mode.as_deref()? {
        "primary" if sample.is_fenced => ("paused", "replaced".to_owned()),
        "primary" => ("primary", "primary".to_owned()),
        mode => ("standby", mode.to_owned()),
    })
}

fn claim(sample: &Sample) -> Option<(&'static str, String)> {
    Some(match (sample.is_ready?, sample.pause) {
        (true, Some(pause)) => ("active", format!("ready, expects {pause:.0} s")),
        (true, None) => ("active", "ready".to_owned()),
        (false, _) => ("sealed", sample.reason.clone().unwrap_or_default()),
    })
}

fn strip(plot: &mut Plot, samples: &[Sample], time: Time, top: f64, describe: Describe) {
    // Numbers in a text change with each sample.
    let kind = |sample: &Sample| describe(sample).map(|(class, text)| (class, text.replace(char::is_numeric, "")));
    for stretch in stretches(samples, time.span, |a, b| kind(a) == kind(b)) {
        let Some((class, text)) = describe(stretch.first) else { continue };
        let (x, width) = (time.x(stretch.from), time.x(stretch.to) - time.x(stretch.from));
        plot.rect(class, (x, top), (width, STRIP - 2.0), &format!("{text} · {:.1} s to {:.1} s", stretch.from, stretch.to));
        let letters = ((width - 6.0) / LETTER) as usize;
        if letters >= 5 {
            plot.note("term", x + 3.0, top + STRIP - 6.0, &text.chars().take(letters).collect::<String>());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::load::Track;

    #[test]
    fn each_site_shows_its_role_and_its_claim() {
        let track = |site: &str, mode: &str, reason: Option<&str>| {
            let sample = Sample {
                mode: Some(mode.to_owned()),
                is_ready: Some(reason.is_none()),
                reason: reason.map(Into::into),
                ..Sample::default()
            };
            Track { cluster: site.to_owned(), node: format!("{site}1"), samples: vec![sample] }
        };
        let mut run = Run { tracks: vec![track("p", "primary", None)], span: 2.0, ..Run::default() };
        assert!(draw(&run, &|_| String::new()).is_none());
        run.tracks.push(track("s", "secondary", Some("<t> lags")));
        let body = draw(&run, &|_| String::new()).unwrap().body;
        for shown in ["p: role", ">primary<", ">ready<", "s: reports", ">&lt;t&gt; lags<"] {
            assert!(body.contains(shown), "{shown}");
        }
    }
}
