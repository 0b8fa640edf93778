//! Tests of the horizon and the limits of a batch.

use super::*;

fn offer(times: &[u64], horizon: u64, bytes_max: u32) -> Offer {
    offer_of(
        times.iter().map(|micros| change(*micros, 1, b"")),
        horizon,
        bytes_max,
    )
}

fn take(collector: &mut Collector, offers: &[Offer]) -> Batch {
    for (number, offer) in offers.iter().enumerate() {
        collector.on_offer(host(number), offer.clone());
    }
    collector.take_batch(1_000, two_of_three).unwrap()
}

fn times(batch: &Batch) -> Vec<u64> {
    batch.changes.iter().map(|(id, _)| id.micros).collect()
}

#[test]
fn batch_ends_at_each_limit_and_releases_only_its_own_changes() {
    for (spacing, bytes, count) in [(1, 0, 1_000), (1, 1 << 20, 4), (SECOND, 0, 128)] {
        let (mut collector, mut all) = (Collector::default(), offer(&[], u64::MAX, 0));
        let (_, encoded) = change(0, 1, &vec![0; bytes]);
        let id_of = |index| ChangeId::first_at(index * spacing);
        all.page.changes = (0..1_001)
            .map(|index| (id_of(index), encoded.clone()))
            .collect();
        let batch = take(&mut collector, &[all.clone(), all]);
        assert_eq!(
            (batch.changes.len() as u64, batch.horizon, batch.has_backlog),
            (count, id_of(count), true)
        );
        collector.on_finished(batch, true);
        assert_eq!(
            collector.take_release(host(1)),
            (0..count).map(id_of).collect::<Vec<_>>()
        );
        assert_eq!(collector.take_release(host(1)), []);
    }
}

#[test]
fn node_with_old_changes_lowers_the_horizon_only_if_the_quorum_needs_it() {
    let mut collector = Collector::default();
    let first = take(&mut collector, &[offer(&[], 100, 0), offer(&[], 100, 0)]);
    collector.on_finished(first, true);
    let offers = [
        offer(&[1, 2], 200, 0),
        offer(&[150], 200, 0),
        offer(&[], 200, 0),
    ];
    assert_eq!(times(&take(&mut collector, &offers)), [1, 150]);
    assert_eq!(times(&take(&mut collector, &offers[..2])), [1]);
}

#[test]
fn change_from_the_far_future_is_published_without_raising_the_horizon() {
    let batch = take(
        &mut Collector::default(),
        &[offer(&[1, 150, 9_000], 200, u32::MAX), offer(&[], 100, 0)],
    );
    assert_eq!(
        (times(&batch), batch.horizon.micros, batch.has_backlog),
        (vec![1, 9_000], 100, false)
    );
}

#[test]
fn request_for_a_head_is_kept_until_a_quorum_has_answered() {
    let (mut collector, empty) = (Collector::default(), offer(&[], 100, 0));
    collector.on_offer(host(1), empty.clone());
    assert!(collector.skip_if_idle());
    collector.on_offer(
        host(0),
        Offer {
            wants_head: true,
            ..empty.clone()
        },
    );
    assert!(!collector.skip_if_idle());
    assert_eq!(collector.take_batch(1, two_of_three), None);
    assert!(take(&mut collector, &[empty.clone(), empty]).wants_head);
}

#[test]
fn full_page_is_not_requested_again_while_it_waits() {
    let mut collector = Collector::default();
    collector.on_offer(host(0), offer(&[1, 2], 100, 0));
    collector.on_offer(host(1), offer(&[1], 100, 0));
    assert_eq!(
        [0, 1, 2].map(|number| collector.wants_page(host(number))),
        [false, true, true]
    );
    assert!(take(&mut collector, &[]).has_backlog);
    assert!(collector.wants_page(host(0)));
}

#[test]
fn higher_id_watermark_discards_the_pages_and_causes_one_append() {
    let (mut collector, empty) = (Collector::default(), offer(&[], 100, 0));
    collector.on_offer(host(2), offer(&[1], 100, 0));
    for is_new in [true, false] {
        collector.on_id_watermark(50);
        assert_eq!(collector.skip_if_idle(), !is_new);
        let batch = take(&mut collector, &[empty.clone(), empty.clone()]);
        assert_eq!((times(&batch), batch.wants_head), (Vec::new(), is_new));
    }
}

#[test]
fn stubs_take_no_memory_but_count_towards_the_size_of_a_batch() {
    let (_, large) = change(0, 1, &vec![0; 3 << 20]);
    let mut collector = Collector::default();
    for number in 0..3 {
        let id = ChangeId::first_at(number as u64 + 1);
        let mut offer = offer_of([(id, large.clone())], 100, 1 << 20);
        stub::replace_oversized(&mut offer.page, 1 << 20);
        collector.on_offer(host(number), offer);
    }
    assert!(collector.bytes() < 1_000 && !collector.wants_page(host(0)));
    let batch = take(&mut collector, &[]);
    assert_eq!((times(&batch), batch.horizon.micros), (vec![1, 2], 3));
    let (id, item) = &batch.changes[1];
    assert_eq!(batch.holders_of(*id), [host(1)]);
    assert!(stub::fetch_query(*id, item).bytes_max as usize >= large.len());
}
