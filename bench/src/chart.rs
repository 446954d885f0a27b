//! The chart of the hand-overs: for each lock, the time after a release.
use std::error::Error;

use plotters::prelude::*;

use crate::figures::OURS;
use crate::report::time;

const FONT: &str = "sans-serif";

/// The median time of one lock, in nanoseconds.
pub struct HandOver {
    pub who: &'static str,
    pub release: f64,
}

/// Returns the chart in SVG.
pub fn draw(locks: &[HandOver]) -> Result<String, Box<dyn Error>> {
    let mut svg = String::new();
    {
        let area = SVGBackend::with_string(&mut svg, (760, 300)).into_drawing_area();
        area.fill(&WHITE)?;
        let title = "From a release to the next grant (logarithmic, left is faster)";
        dots(&area.titled(title, (FONT, 20))?, locks)?;
        area.present()?;
    }
    Ok(svg)
}

/// Draws one dot for each lock. The fastest lock is at the top, and portalock is in colour.
fn dots(
    area: &DrawingArea<SVGBackend, plotters::coord::Shift>,
    locks: &[HandOver],
) -> Result<(), Box<dyn Error>> {
    let mut locks: Vec<_> = locks.iter().collect();
    locks.sort_by(|one, other| one.release.total_cmp(&other.release));
    let last = locks.len() - 1;
    // The label of the slowest lock needs room to the right of its dot.
    let end = 4.0 * locks[last].release;
    let mut chart = ChartBuilder::on(area)
        .margin(16)
        .x_label_area_size(22)
        .y_label_area_size(140)
        .build_cartesian_2d((2e4_f64..end).log_scale(), (0..last).into_segmented())?;
    chart
        .configure_mesh()
        .disable_y_mesh()
        .light_line_style(TRANSPARENT)
        .bold_line_style(BLACK.mix(0.08))
        .label_style((FONT, 14))
        .x_label_formatter(&|ns| time(ns.round()).replace(".0", ""))
        .y_label_formatter(&|row| match row {
            SegmentValue::CenterOf(row) => locks[last - row].who.to_owned(),
            _ => String::new(),
        })
        .draw()?;
    chart.draw_series(locks.iter().enumerate().map(|(row, lock)| {
        let ns = lock.release;
        let colour = if lock.who == OURS { RGBColor(0, 114, 178) } else { RGBColor(140, 140, 140) };
        let dot = EmptyElement::at((ns, SegmentValue::CenterOf(last - row)))
            + Circle::new((0, 0), 6, colour.filled());
        dot + Text::new(time(ns), (10, -5), (FONT, 15))
    }))?;
    Ok(())
}
