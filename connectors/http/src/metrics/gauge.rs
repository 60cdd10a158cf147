//! Writes a single gauge, and times as Prometheus expects them.

use std::fmt;

use netchan::Timestamp;
use prometheus_client::encoding::{DescriptorEncoder, EncodeGaugeValue, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;

/// Writes a gauge without labels.
pub(super) fn encode_gauge(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    unit: Option<Unit>,
    value: impl EncodeGaugeValue,
) -> fmt::Result {
    let gauge = encoder.encode_descriptor(name, help, unit.as_ref(), MetricType::Gauge)?;
    ConstGauge::new(value).encode(gauge)
}

/// Seconds since 1970. `None` if there is no time.
#[expect(clippy::cast_precision_loss, reason = "microseconds are enough")]
pub(super) fn unix_seconds(time: Timestamp) -> Option<f64> {
    (time != Timestamp::MIN).then_some(time.0 as f64 / 1e9)
}
