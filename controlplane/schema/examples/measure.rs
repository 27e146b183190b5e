//! Measures the schema: how long the table takes to read and how much memory it keeps, and what each codec costs for
//! a pod of the usual size.
//!
//! Run: `cargo run --release -p keelson-schema --example measure`. Each figure is the best of several rounds.

#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a program that measures prints what a clock says"
)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::hint::black_box;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use keelson_schema::codec::{self, Format};
use keelson_schema::transcode::{self, JsonList, ListMeta, Projection};
use keelson_schema::{Schema, Table, proto};

/// Counts the bytes that are allocated and not freed.
struct Counting;

static HELD: AtomicUsize = AtomicUsize::new(0);

// SAFETY: every call goes to the system's allocator unchanged; only a counter is kept beside it.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        HELD.fetch_add(layout.size(), Ordering::Relaxed);
        // SAFETY: the caller's promises are those `System` asks for.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        HELD.fetch_sub(layout.size(), Ordering::Relaxed);
        // SAFETY: the caller's promises are those `System` asks for.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

const POD: &[u8] = include_bytes!("../tests/data/pod.json");

fn best(rounds: usize, calls: usize, mut call: impl FnMut()) -> Duration {
    let round = |call: &mut dyn FnMut()| {
        let begun = Instant::now();
        for _ in 0..calls {
            call();
        }
        begun.elapsed() / u32::try_from(calls).unwrap_or(1)
    };
    (0..rounds).map(|_| round(&mut call)).min().unwrap_or_default()
}

fn main() {
    let before = HELD.load(Ordering::Relaxed);
    let begun = Instant::now();
    let table = Table::read().expect("the table");
    let first = begun.elapsed();
    let held = HELD.load(Ordering::Relaxed) - before;
    let again = best(10, 1, || drop(black_box(Table::read())));
    println!("table: first read {first:?}, best {again:?}, {} KiB held", held / 1024);
    drop(table);

    let schema = Schema::current();
    let body = Bytes::from_static(POD);
    let decoded = codec::decode(schema, Format::Json, &body, None, true).expect("a pod");
    let (id, pod) = (decoded.id, decoded.object);
    let [json, yaml, stored] = [Format::Json, Format::Yaml, Format::Protobuf]
        .map(|format| Bytes::from(codec::encode(schema, format, id, &pod)));
    println!("pod: {} bytes of JSON, {} of YAML, {} of protobuf", json.len(), yaml.len(), stored.len());
    let forms = [
        (Format::Json, "JSON", &json),
        (Format::Protobuf, "protobuf", &stored),
        (Format::Yaml, "YAML", &yaml),
    ];
    for (format, name, text) in forms {
        let decode = best(5, 2000, || drop(black_box(codec::decode(schema, format, text, None, true))));
        let encode = best(5, 2000, || drop(black_box(codec::encode(schema, format, id, &pod))));
        println!("{name}: decode {decode:?}, encode {encode:?}");
    }
    let apply = best(5, 2000, || {
        drop(black_box(codec::decode(schema, Format::Yaml, &json, None, true)));
    });
    println!("YAML that is JSON: decode {apply:?}");
    let mut out = Vec::with_capacity(8192);
    for (name, shown) in [("JSON", Projection::Object), ("metadata", Projection::Metadata)] {
        let took = best(5, 5000, || {
            out.clear();
            transcode::to_json(schema, id, &stored, "123456", shown, &mut out).expect("JSON");
        });
        println!("stored to {name} without a tree: {took:?}");
    }
    let spliced = best(5, 5000, || {
        drop(black_box(transcode::with_resource_version(schema, id, &stored, "123456")));
    });
    println!("resource version into stored bytes: {spliced:?}");
    let envelope = proto::parse_envelope(&stored).expect("an envelope");
    println!("message without its envelope: {} bytes", envelope.raw.len());
    for (how, part_bytes) in [("whole", usize::MAX), ("in parts of 64 KiB", 64 << 10)] {
        let mut sent = 0;
        let took = best(3, 1, || {
            let mut list = JsonList::new(schema, "v1", "PodList", &ListMeta::default(), Projection::Item);
            for _ in 0..10_000 {
                list.push(id, &stored, "123456").expect("an item");
                if list.buffer().len() >= part_bytes {
                    sent += black_box(list.buffer()).len();
                    list.buffer().clear();
                }
            }
            sent += list.finish().len();
        });
        println!("list of 10,000 pods as JSON, {how}: {took:?}, {} bytes a pod", sent / 30_000);
    }
}
