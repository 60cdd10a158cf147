//! Filters, as a node applies them to each record.

use std::hint::black_box;

use criterion::{Criterion, criterion_group};
use netchan_proto::filter::{Filter, View};

fn filters(criterion: &mut Criterion) {
    let payload = br#"{"level":"error","user":{"id":7,"name":"ann"},"text":"the disk is full","ms":340}"#;
    let record = View { key: Some(b"user.ann"), payload, ..View::default() };
    let mut group = criterion.benchmark_group("filter");
    for text in ["key == 'user.ann'", "value ~ '*disk*full*'", "json.level == 'error' and json.user.id > 5"] {
        let filter = Filter::parse(text).expect("the filter is valid");
        assert!(matches!(filter.matches(&record), Ok(true)), "{text}");
        group.bench_function(text, |bencher| bencher.iter(|| filter.matches(black_box(&record))));
    }
    group.finish();
}

criterion_group!(benches, filters);
