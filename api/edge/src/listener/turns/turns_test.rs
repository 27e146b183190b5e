//! Light users do not wait for heavy ones.

use std::sync::atomic::AtomicUsize;

use super::line::TURN_NS;
use super::*;

/// Ready again at once, behind those who are.
async fn step_back() {
    let mut is_back = false;
    std::future::poll_fn(|cx| {
        if mem::replace(&mut is_back, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Many tasks that are always ready, and one that is woken now and then: how many steps of the others it waits for.
#[tokio::test]
async fn who_wants_little_does_not_wait_for_all_others() {
    // So few that each takes many times what counts as little, also where this thread has the processor for a fraction of the time.
    const GREEDY: usize = 6;
    const ROUNDS: usize = 20;
    let turns = Turns::new(0);
    let steps = Arc::new(AtomicUsize::new(0));
    let user = |name: &str| {
        let payer = Payer::new(&turns);
        payer.is(name);
        payer
    };
    for number in 0..GREEDY {
        let steps = Arc::clone(&steps);
        tokio::spawn(user(&format!("greedy {number}")).pays(async move {
            loop {
                let begun = clock::now();
                while begun.elapsed() < 4 * Duration::from_nanos(TURN_NS) {}
                steps.fetch_add(1, Ordering::Relaxed);
                step_back().await;
            }
        }));
    }
    let (asked, mut asks) = tokio::sync::mpsc::unbounded_channel::<usize>();
    let polite = tokio::spawn(user("polite").pays({
        let steps = Arc::clone(&steps);
        async move {
            let mut waited = Vec::new();
            while let Some(then) = asks.recv().await {
                waited.push(steps.load(Ordering::Relaxed) - then);
            }
            waited
        }
    }));
    for _ in 0..ROUNDS {
        let next = steps.load(Ordering::Relaxed) + 2 * GREEDY;
        while steps.load(Ordering::Relaxed) < next {
            yield_now().await;
        }
        asked.send(steps.load(Ordering::Relaxed)).unwrap();
    }
    drop(asked);
    let mut waited = polite.await.unwrap();
    waited.sort_unstable();
    assert!(waited[ROUNDS / 2] <= 3, "steps of others before its own: {waited:?}");
}
