//! The usage section of the describe page, with a chart of each metric.

use ratatui::text::{Line, Span};
use skep_base::text::format_duration;
use skep_cluster::{
    Subject,
    usage::{Measurement, Metric, SampleSource, USAGE_HISTORY_STEP, UsageTotal},
};
use skep_config::Slot;

use crate::{
    screen::{
        describe::{LABEL_WIDTH, PageBuilder},
        usage::columns::color,
    },
    widget::history,
};

/// The width of the value in front of an I/O chart.
const RATE_WIDTH: usize = 9;

impl PageBuilder<'_> {
    /// Adds the usage of a task, service, stack or node, if it has any or sampling has failed.
    pub(super) fn usage(&mut self, subject: &Subject) {
        let store = self.cluster.model.store();
        let now = self.cluster.model.now;
        let len = store.usage().history_len();
        let history = |metric| store.usage().history(store.usage_tasks(subject), metric, len, now);
        let first_step = history(Metric::Memory).iter().position(Option::is_some);
        let notice = self.cluster.sampling.notice(&self.cluster.model);
        match first_step {
            Some(first) => {
                let span = USAGE_HISTORY_STEP * (len - first) as u32;
                self.heading(&format!("Usage, last {}", format_duration(span)));
                for metric in Metric::ALL {
                    self.metric(subject, metric, &history(metric)[first..]);
                }
            }
            None if notice.is_some() => self.heading("Usage"),
            None => return,
        }
        if let Some(notice) = notice {
            self.styled_field("missing", notice.text, notice.slot);
            let nodes = store.usage_tasks(subject).filter_map(|task| store.sample_target(task));
            let mut errors = nodes.filter_map(|t| store.usage().error(&SampleSource::Node(t.node)));
            self.styled_field("", errors.next().map_or("", |error| &error.reason), Slot::Dim);
        }
    }

    fn metric(&mut self, subject: &Subject, metric: Metric, history: &[Option<f64>]) {
        let store = self.cluster.model.store();
        let now = self.cluster.model.now;
        let total = store.usage_of(subject, metric, now);
        let scale = history::scale(metric, history, total.limit);
        let width = self.width.saturating_sub(LABEL_WIDTH + 2);
        let label = match metric {
            Metric::Cpu => "cpu",
            Metric::Memory => "memory",
            Metric::NetworkIn => "network in",
            Metric::NetworkOut => "network out",
            Metric::DiskRead => "disk read",
            Metric::DiskWrite => "disk write",
        };
        if matches!(metric, Metric::Cpu | Metric::Memory) {
            self.styled_field(
                label,
                self.usage_summary(subject, metric, &total, history),
                color(&total),
            );
            self.chart_line("", String::new(), history::sparkline(history, scale, width));
        } else if history.iter().any(Option::is_some) {
            let chart = history::sparkline(history, scale, width.saturating_sub(RATE_WIDTH));
            let value = format!("{:<RATE_WIDTH$}", total.measurement.format(metric));
            self.chart_line(label, value, chart);
        }
    }

    /// Describes a value in relation to its peak, reservation and limit.
    fn usage_summary(
        &self,
        subject: &Subject,
        metric: Metric,
        total: &UsageTotal,
        history: &[Option<f64>],
    ) -> String {
        let value = total.measurement.format(metric);
        let mut parts = vec![match total.measurement {
            Measurement::NotRunning => "not running".to_owned(),
            Measurement::Unknown => "unknown".to_owned(),
            Measurement::Stale(_) => format!("{value} stale"),
            Measurement::Partial(_) => {
                format!("{value} in {} of {} tasks", total.sampled, total.running)
            }
            Measurement::Complete(_) => value,
        }];
        let peak = history.iter().flatten().copied().chain(total.measurement.current());
        let node = match subject {
            Subject::Node(id) => self.cluster.model.store().node(id),
            _ => None,
        };
        let ceiling = match node {
            Some(node) => ("capacity", metric.amount(node.nano_cpus, node.memory)),
            None => ("limit", total.limit),
        };
        for (name, amount) in
            [("peak", peak.reduce(f64::max)), ("reserved", total.reserved), ceiling]
        {
            parts.extend(amount.map(|amount| format!("{name} {}", metric.format(amount))));
        }
        parts.join(", ")
    }

    fn chart_line(&mut self, label: &str, value: String, chart: String) {
        self.lines.push(Line::from(vec![
            Span::styled(format!("{label:>LABEL_WIDTH$}  "), self.cluster.style(Slot::Dim)),
            Span::styled(value, self.cluster.style(Slot::Text)),
            Span::styled(chart, self.cluster.style(Slot::Info)),
        ]));
    }
}
