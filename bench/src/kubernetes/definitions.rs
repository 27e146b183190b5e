//! CustomResourceDefinitions from their creation until they are established, beside those that exist.
//!
//! # Invariants
//! - A time ends when the creation is answered and a watch has shown the condition `Established`.
//! - The server's CPU time includes what it does afterwards: discovery, OpenAPI, APIServices.

use std::collections::HashSet;
use std::ops::Range;
use std::time::Duration;

use futures::future::try_join;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use http::Method;
use serde_json::Value;

use super::client::{self, JSON, Prepared};
use super::events::{Watch, has_condition};
use super::objects::{self, DEFINITIONS};
use crate::client::{CallError, Connection};
use crate::clock::{Clock, pause};
use crate::figures::{Figures, Metric};
use crate::progress::Progress;
use crate::target::Target;

/// Creations in flight.
const AT_ONCE: u64 = 10;
/// Measurements of each kind; the median counts.
const ROUNDS: usize = 5;
const ROUND_PAUSE: Duration = Duration::from_millis(200);
/// Servers are idle when they use less than a fifth of a core for this long.
const IDLE_WINDOW: Duration = Duration::from_millis(500);
const IDLE_WITHIN: Duration = Duration::from_secs(45);

/// Creates `existing` definitions, then measures further ones.
pub(super) async fn run(
    target: &Target,
    connection: &Connection,
    existing: u64,
    settle: Duration,
    progress: &Progress,
) -> Result<Figures, CallError> {
    establish(connection, 0..existing, Some(progress)).await?;
    progress.clear();
    pause(settle).await;
    let before = idle(target).await?;
    let (mut figures, mut next) = (Figures::default(), existing);
    for (metric, count) in [(Metric::EstablishedMs, 1), (Metric::TenEstablishedMs, AT_ONCE)] {
        let mut times = Vec::with_capacity(ROUNDS);
        for _ in 0..ROUNDS {
            times.push(establish(connection, next..next + count, None).await?);
            next += count;
            pause(ROUND_PAUSE).await;
        }
        times.sort();
        figures.set(metric, times[ROUNDS / 2].as_secs_f64() * 1e3);
    }
    pause(settle).await;
    let cpu = idle(target).await?.saturating_sub(before);
    figures.set(Metric::CpuPerDefinition, cpu.as_secs_f64() * 1e6 / (next - existing) as f64);
    figures.set(Metric::Resident, target.usage().ok_or(CallError::NoPids)?.resident_bytes as f64);
    Ok(figures)
}

/// Creates the definitions with these numbers; returns the time until all are established.
async fn establish(
    connection: &Connection,
    numbers: Range<u64>,
    progress: Option<&Progress>,
) -> Result<Duration, CallError> {
    let mut watch = watch_from_now(&mut connection.clone()).await?;
    let create = |number| Prepared::send(connection, Method::POST, DEFINITIONS, objects::definition(number));
    let requests: Vec<Prepared> = numbers.clone().map(create).collect();
    let mut waiting: HashSet<String> = numbers.map(objects::definition_name).collect();
    let all = waiting.len() as u64;
    let clock = Clock::start();
    let send = |request: Prepared| async move {
        client::call_and_drop(&mut connection.clone(), &request).await.map(drop)
    };
    let created = stream::iter(requests).map(Ok).try_for_each_concurrent(AT_ONCE as usize, send);
    let established = async {
        while !waiting.is_empty() {
            let definition = watch.next().await?;
            if has_condition(&definition, "Established") {
                waiting.remove(definition["metadata"]["name"].as_str().unwrap_or_default());
            }
            if let Some(progress) = progress {
                progress.pieces(all - waiting.len() as u64, all, "definitions");
            }
        }
        Ok(())
    };
    try_join(created, established).await?;
    Ok(clock.elapsed())
}

/// A watch without the definitions that exist.
async fn watch_from_now(connection: &mut Connection) -> Result<Watch, CallError> {
    let none = Prepared::get(connection, &format!("{DEFINITIONS}?fieldSelector=metadata.name=none"), JSON);
    let list: Value = serde_json::from_slice(&client::call(connection, &none).await?)
        .map_err(|error| CallError::Answer { path: DEFINITIONS, reason: error.to_string() })?;
    Watch::open(connection, DEFINITIONS, list["metadata"]["resourceVersion"].as_str().unwrap_or_default())
        .await
}

/// Waits until the servers have finished their background work; returns their CPU time so far.
async fn idle(target: &Target) -> Result<Duration, CallError> {
    let cpu = || target.usage().map(|usage| usage.cpu).ok_or(CallError::NoPids);
    let clock = Clock::start();
    loop {
        let before = cpu()?;
        pause(IDLE_WINDOW).await;
        let after = cpu()?;
        if after.saturating_sub(before) < IDLE_WINDOW / 5 || clock.elapsed() > IDLE_WITHIN {
            return Ok(after);
        }
    }
}
