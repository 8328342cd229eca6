//! Bar charts as SVG. Each row of the data file is a panel with its own scale, which begins at zero.
//!
//! Every bar has the name of its server and its value, so no meaning depends on colour. The background is opaque, so the
//! chart is legible on light and dark pages.

use crate::results::Record;

/// Lengths in pixels.
const MARGIN: usize = 16;
const HEAD_HEIGHT: usize = 62;
const PANEL_WIDTH: usize = 400;
const NAME_WIDTH: usize = 92;
const BAR_WIDTH_MAX: f64 = 150.0;
const LINE_HEIGHT: usize = 18;
const COLUMNS_MAX: usize = 2;
/// The colours of Shoal and of its peers. They also differ in brightness.
const OURS: &str = "#0072b2";
const THEIRS: &str = "#b4b9bf";

/// Draws one panel for each pair of a title and a row.
pub fn draw(title: &str, subtitle: &str, panels: &[(&str, Record<'_>)]) -> String {
    let bars = panels.iter().map(|(_, record)| record.servers().count()).max().unwrap_or(0);
    let panel_height = (bars + 1) * LINE_HEIGHT + MARGIN;
    let width = COLUMNS_MAX * PANEL_WIDTH + MARGIN;
    let height = HEAD_HEIGHT + panels.len().div_ceil(COLUMNS_MAX) * panel_height;
    let (title, subtitle) = (escape(title), escape(subtitle));
    let mut svg = format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" font-family="Helvetica, Arial, sans-serif" font-size="12" fill="#1f2328">
<title>{title}</title>
<rect width="{width}" height="{height}" rx="6" fill="#ffffff"/>
<text x="{MARGIN}" y="26" font-size="15" font-weight="bold">{title}</text>
<text x="{MARGIN}" y="44" fill="#59636e">{subtitle}</text>
"##
    );
    for (index, &(title, record)) in panels.iter().enumerate() {
        let x = MARGIN + index % COLUMNS_MAX * PANEL_WIDTH;
        let y = HEAD_HEIGHT + index / COLUMNS_MAX * panel_height;
        svg.push_str(&format!("<g transform=\"translate({x} {y})\">\n{}</g>\n", panel(title, record)));
    }
    svg + "</svg>\n"
}

/// Puts commas between the thousands of a whole number. Other texts stay as they are.
pub fn grouped(figure: &str) -> String {
    match figure.parse::<u64>() {
        Ok(number @ 1000..) => format!("{},{:03}", grouped(&(number / 1000).to_string()), number % 1000),
        _ => figure.to_owned(),
    }
}

fn panel(title: &str, record: Record<'_>) -> String {
    let value = |figure: &str| figure.parse::<f64>().unwrap_or(0.0);
    let largest = record.servers().map(|(_, figure)| value(figure)).fold(f64::MIN_POSITIVE, f64::max);
    let mut svg = format!("<text y=\"12\" font-weight=\"bold\">{}</text>\n", escape(title));
    for (index, (name, figure)) in record.servers().enumerate() {
        let name = escape(if name.starts_with("best of ") { "best peer" } else { name });
        let label = escape(&format!("{} {}", grouped(figure), record.unit));
        let colour = if index == 0 { OURS } else { THEIRS };
        let width = (value(figure) / largest * BAR_WIDTH_MAX).round() as usize;
        let top = (index + 1) * LINE_HEIGHT;
        let (baseline, end) = (top + 11, NAME_WIDTH + width + 6);
        svg.push_str(&format!(
            r#"<text y="{baseline}">{name}</text><rect x="{NAME_WIDTH}" y="{top}" width="{width}" height="14" fill="{colour}"/><text x="{end}" y="{baseline}">{label}</text>
"#
        ));
    }
    svg
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}
