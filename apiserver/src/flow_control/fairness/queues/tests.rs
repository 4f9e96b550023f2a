use super::*;

const MINUTE: Duration = Duration::from_secs(60);

/// Returns the only flow of a tenant.
fn single(id: u64) -> Flow {
    Flow {
        id,
        group: id,
        tenant: id,
    }
}

fn queuing(limit: usize, length: usize) -> QueueSet<u64> {
    QueueSet::new(
        Overflow::Queue {
            queues: 8,
            hand: 1,
            length,
        },
        limit,
    )
}

#[test]
fn all_hands_are_equally_likely() {
    let mut hands = BTreeMap::<_, usize>::new();
    for flow in 0..6 * 5 * 4 {
        let hand = deal(flow, 6, 3);
        assert!(hand[0] < hand[1] && hand[1] < hand[2] && hand[2] < 6);
        *hands.entry(hand).or_default() += 1;
    }
    assert_eq!(hands.into_values().collect::<Vec<_>>(), [6; 20]);
}

#[test]
fn flows_get_equal_time_whatever_their_backlog() {
    let mut set = queuing(1, 100);
    let mut now = Instant::now();
    let backlog = [90, 2, 5];
    let milliseconds = [10, 1, 40];
    let mut used = [0; 3];
    for flow in 0..3 {
        for _ in 0..backlog[flow as usize] {
            set.arrive(single(flow), 1, now, flow);
        }
    }
    while used.iter().sum::<u64>() < 30_000 {
        let (&id, running) = set.requests.iter().find(|(_, r)| r.started.is_some()).unwrap();
        let flow = running.flow.id;
        used[flow as usize] += milliseconds[flow as usize];
        now += Duration::from_millis(milliseconds[flow as usize]);
        set.remove(id, now);
        assert!(set.dispatch(now).is_some());
        set.arrive(single(flow), 1, now, flow);
    }
    assert!(used.iter().all(|ms| ms.abs_diff(10_000) < 100), "{used:?}");
}

#[test]
fn a_full_queue_rejects_only_its_flow_and_a_wide_request_runs_alone() {
    let mut set = queuing(2, 1);
    let now = Instant::now();
    assert_eq!(set.arrive(single(0), 5, now, 0), Arrival::Running(1));
    assert_eq!(set.arrive(single(0), 1, now, 0), Arrival::Queued(2));
    assert_eq!(set.arrive(single(0), 1, now, 0), Arrival::Rejected("queue-full"));
    assert_eq!(set.arrive(single(1), 1, now, 1), Arrival::Queued(4));
    assert_eq!(set.dispatch(now), None);
    set.remove(2, now);
    set.remove(1, now);
    assert_eq!(set.dispatch(now), Some(&mut 1));
    set.remove(4, now);
    assert_eq!(
        (set.take_peak_demand(), set.take_peak_demand(), set.queues.len()),
        (7, 0, 0)
    );
}

#[test]
fn stalled_requests_delay_only_their_flow_up_to_a_bound() {
    let mut set = queuing(1, 9);
    let mut now = Instant::now();
    for flow in [0, 0, 1, 2, 3, 4] {
        set.arrive(single(flow), 1, now, flow);
    }
    for expected in [Some(1), Some(2), Some(3), None] {
        assert_eq!(set.dispatch(now), None);
        now += STALLED_AFTER;
        set.inspect(now, MINUTE);
        assert_eq!(set.dispatch(now).copied(), expected);
    }
    set.inspect(now + MINUTE, MINUTE);
    assert_eq!((set.running_seats, set.stalled_seats), (0, 0));
    assert_eq!(set.dispatch(now), Some(&mut 0));
}

#[test]
fn the_flows_of_one_tenant_fill_only_a_part_of_the_queues_and_stall_together() {
    const LIMIT: usize = 10;
    let overflow = Overflow::Queue {
        queues: 128,
        hand: 6,
        length: 5,
    };
    let mut set = QueueSet::new(overflow, LIMIT);
    let mut now = Instant::now();
    let account = |tenant: u64, number: u64| {
        let mut hasher = DefaultHasher::new();
        (tenant, number).hash(&mut hasher);
        let id = hasher.finish();
        Flow {
            id,
            group: tenant,
            tenant,
        }
    };
    for number in 0..2000 {
        set.arrive(account(0, number), 1, now, 0);
    }
    assert!((24..=40).contains(&set.queues.len()), "{}", set.queues.len());
    now += GREEDY_STALLED_AFTER;
    set.inspect_greedy(now);
    assert_eq!(set.dispatch(now), None);

    for tenant in 1..=100 {
        let Arrival::Queued(id) = set.arrive(account(tenant, 0), 1, now, tenant) else {
            panic!("tenant {tenant} is refused");
        };
        assert_eq!(set.dispatch(now).copied(), Some(tenant));
        set.remove(id, now);
    }
    assert_eq!(set.running_seats, LIMIT);
}

#[test]
fn every_flow_has_a_whole_hand() {
    for (queues, hand) in [(1, 1), (2, 2), (8, 6), (16, 2), (128, 6)] {
        for id in 1..200 {
            let mut dealt = Flow {
                id,
                group: 0,
                tenant: 0,
            }
            .hand(queues, hand);
            dealt.sort_unstable();
            dealt.dedup();
            assert!(dealt.len() == hand && dealt[hand - 1] < queues, "{dealt:?} of {queues}");
        }
    }
}

#[test]
fn tenants_with_a_few_seats_each_are_not_greedy() {
    let mut set = queuing(20, 9);
    let now = Instant::now();
    for flow in 0..3 {
        set.arrive(single(flow), 10, now, flow);
    }
    set.inspect_greedy(now + STALLED_AFTER / 2);
    assert_eq!(set.dispatch(now), None);
}
