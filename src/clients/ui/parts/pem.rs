//! Values in PEM: certificates with their decoded fields, and downloads.

use maud::{Html, html};

use super::{copy_button, moment};
use crate::browser::{FormData, Response};
use coffer_sdk::certificate_summary::CertificateSummary;
use coffer_types::pem;

/// Maximum number of certificates to decode in one value.
const CERTIFICATES_MAX: usize = 10;
/// Maximum length of a file name, without its extension.
const FILE_NAME_MAX: usize = 100;

/// Renders the certificates in `text`. Returns `None` if it contains anything else.
pub fn certificates(name: &str, text: &str) -> Option<Html> {
    let blocks = pem::blocks(text.as_bytes()).ok().filter(|blocks| blocks.iter().all(|block| block.label == "CERTIFICATE"))?;
    let summaries: Vec<_> =
        blocks.iter().take(CERTIFICATES_MAX).map(|block| CertificateSummary::parse(&block.der)).collect::<Option<_>>()?;
    let file = &summaries.first()?.common_name;
    Some(html! {
        div.certificate data-value {
            @for summary in &summaries {
                dl.facts.inner {
                    div { dt { "Subject" } dd { (summary.subject) } }
                    @if !summary.alt_names.is_empty() { div { dt { "Names" } dd { (summary.alt_names.join(", ")) } } }
                    div { dt { "Issuer" } dd { (summary.issuer) } }
                    div { dt { "Valid from" } dd { (moment(&summary.not_before.rfc3339())) } }
                    div { dt { "Expires" } dd { (moment(&summary.not_after.rfc3339())) } }
                    div { dt { "Serial number" } dd { (summary.serial) } }
                }
            }
            div.actions { (download_button("Download certificate", file, text)) (copy_button(&format!("Copy {name}"))) }
            details.more { summary { "Show as PEM" } pre.text data-text tabindex="0" { "\n" (text) } }
        }
    })
}

/// Renders a button that saves `text` as a file. It is a form, because browsers store the address of a link in their history. The new
/// window keeps this page, whose values may be shown only once.
pub fn download_button(label: &str, file: &str, text: &str) -> Html {
    html! {
        form method="post" action="/ui/download" target="_blank" data-download {
            input type="hidden" name="file" value=(file);
            input type="hidden" name="pem" value=(text);
            button.button type="submit" { (label) }
        }
    }
}

/// Returns the file for the form of [`download_button`].
pub fn download(form: &FormData) -> Response {
    let safe = |c: char| if c.is_ascii_alphanumeric() || ".-".contains(c) { c } else { '_' };
    let name: String = form.text("file").chars().take(FILE_NAME_MAX).map(safe).collect();
    let name = if name.is_empty() { "certificate" } else { &name };
    // Browsers send line breaks as CRLF.
    let text = format!("{}\n", form.text("pem").replace('\r', "").trim_end());
    Response::new(200, "application/x-pem-file", text).with("content-disposition", format!("attachment; filename=\"{name}.pem\""))
}
