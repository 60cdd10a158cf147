//! The metrics of HTTP itself.

use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};

use hyper::{Method, StatusCode};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

use super::gauge::encode_gauge;
use crate::lock::lock;
use crate::slots::Slots;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Outcome {
    method: &'static str,
    code: u16,
}

/// The counts of a service and of its servers. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Traffic {
    requests: Family<Outcome, Counter>,
    pub(crate) live_reads: Gauge,
    servers: Arc<Mutex<Vec<Weak<Slots>>>>,
}

impl Traffic {
    pub(crate) fn count(&self, method: &Method, status: StatusCode) {
        // A client can invent any number of methods.
        let known =
            ["GET", "POST", "PUT", "HEAD", "DELETE", "OPTIONS"].into_iter().find(|name| method == name);
        self.requests
            .get_or_create(&Outcome { method: known.unwrap_or("other"), code: status.as_u16() })
            .inc();
    }

    pub(crate) fn add_server(&self, slots: &Arc<Slots>) {
        let mut servers = lock(&self.servers);
        servers.retain(|slots| slots.strong_count() > 0);
        servers.push(Arc::downgrade(slots));
    }
}

impl Collector for Traffic {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "HTTP requests by method and status";
        self.requests.encode(encoder.encode_descriptor(
            "http_requests",
            help,
            None,
            MetricType::Counter,
        )?)?;
        encode_gauge(
            &mut encoder,
            "http_live_reads",
            "Open event streams and long polls",
            None,
            self.live_reads.get(),
        )?;
        let servers: Vec<_> = lock(&self.servers).iter().filter_map(Weak::upgrade).collect();
        if servers.is_empty() {
            return Ok(());
        }
        let sum =
            |value: fn(&Slots) -> u64| servers.iter().map(|slots| value(slots)).fold(0, u64::saturating_add);
        encode_gauge(
            &mut encoder,
            "http_connections",
            "Open HTTP connections",
            None,
            sum(|it| it.taken() as u64),
        )?;
        let help = "The limit of HTTP connections, of which readers get seven eighths";
        encode_gauge(&mut encoder, "http_connections_limit", help, None, sum(|it| it.limit as u64))?;
        let help = "HTTP connections that were closed because of the limit";
        let refused =
            encoder.encode_descriptor("http_connections_refused", help, None, MetricType::Counter)?;
        ConstCounter::new(sum(|it| it.refused.load(Ordering::Relaxed))).encode(refused)
    }
}
