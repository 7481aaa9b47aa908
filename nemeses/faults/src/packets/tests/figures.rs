//! Measured delays, losses and rates of each mechanism, and the tests of netem in a virtual machine.

use super::*;

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len().max(1) as f64
}

/// Compares the measured delays, losses and rates with the requested ones.
fn figures(by: By) {
    let net = TestNet::by(by, 2);
    for mut fault in by_each(&net, 2) {
        for version in [4, 6] {
            let mut ms = |profile: &str| {
                let ran = under(&net, &mut fault, version, profile, || exchange(&net, version, 100, true));
                let mut took: Vec<f64> = ran.0.iter().map(|(_, _, took)| took.as_secs_f64() * 1e3).collect();
                let (mean_ms, n) = (mean(&took), took.len() as f64);
                // Outliers may come from a busy machine.
                took.sort_by(f64::total_cmp);
                let at = |share: f64| took[(n * share) as usize];
                let (median, spread) = (at(0.5), at(0.75) - at(0.25));
                println!(
                    "    mean {mean_ms:.1} ms, median {median:.1} ms, half of them within {spread:.1} ms; {n} of \
                     {PACKETS} arrived"
                );
                (median, spread, 1.0 - n / f64::from(PACKETS))
            };
            for asked in [10.0, 100.0] {
                measured(|| {
                    let (median, ..) = ms(&format!("delay={asked}ms"));
                    within(median, asked - 1.0..asked + 25.0)
                });
            }
            for (profile, asked) in [
                ("delay=100ms+jitter=20ms", 20.0),
                ("delay=100ms+normal-jitter=20ms", 27.0),
                ("delay=100ms+pareto-jitter=20ms", 13.0),
                ("delay=100ms+paretonormal-jitter=20ms", 16.5),
            ] {
                measured(|| {
                    let (median, spread, _) = ms(profile);
                    within(median, 88.0..130.0)?;
                    within(spread, asked * 0.6..f64::INFINITY)
                });
            }
            for (profile, asked, tolerance) in
                [("loss=10%", 0.1, 0.08), ("loss=30%+burst=50%", 0.3, 0.15), ("gilbert=5%/20%", 0.2, 0.15)]
            {
                let (.., lost) = ms(profile);
                assert!((lost - asked).abs() < tolerance, "{profile}: lost {lost}");
            }
            for mbit in [1.0, 8.0] {
                let profile = format!("rate={mbit}mbit");
                let header = if version == 4 { 28 } else { 48 };
                measured(|| {
                    let (arrived, _) =
                        under(&net, &mut fault, version, &profile, || exchange(&net, version, 1000, false));
                    let time = (arrived.last().unwrap().1 - arrived[0].1).as_secs_f64();
                    let got = (arrived.len() - 1) as f64 * (1000 + header) as f64 * 8e-6 / time;
                    println!("    {got:.3} Mbit/s, {} of {PACKETS} arrived", arrived.len());
                    within(got, mbit * 0.6..mbit * 1.1)
                });
            }
        }
    }
}

fn within(got: f64, bounds: std::ops::Range<f64>) -> Result<(), String> {
    if bounds.contains(&got) { Ok(()) } else { Err(format!("{got} is not within {bounds:?}")) }
}

/// Measures what each profile does to packets, within narrow bounds.
fn figures_are_what_was_asked(by: By) {
    if squall_testkit::runs_long_tests() {
        figures(by);
    }
}
by_both!(figures_are_what_was_asked);

/// Gigabits that a TCP connection carries from node 1 to node 2 per second.
fn gbit(net: &TestNet) -> f64 {
    let listener = net.on(2, || TcpListener::bind((address(2, 4), 0)).unwrap());
    let to = listener.local_addr().unwrap();
    let mut sender = net.on(1, || TcpStream::connect(to).unwrap());
    let mut receiver = listener.accept().unwrap().0;
    let start = Instant::now();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let block = vec![7; 256 << 10];
            while start.elapsed() < Duration::from_millis(200) && sender.write_all(&block).is_ok() {}
        });
        let (mut block, mut bytes) = (vec![0; 256 << 10], 0);
        while let Ok(read @ 1..) = receiver.read(&mut block) {
            bytes += read;
        }
        bytes as f64 * 8e-9 / start.elapsed().as_secs_f64()
    })
}

/// Measures the throughput under a fault that affects almost no packets.
fn throughput(by: By) {
    let net = TestNet::by(by, 2);
    println!("throughput without a fault: {:.2} Gbit/s", gbit(&net));
    for mut fault in by_each(&net, 2) {
        net.on(2, || fault.inject(&args(1, 4, "loss=0.0001%"), &[])).unwrap();
        let gbit = gbit(&net);
        let counts = net.on(2, || fault.heal(&[])).unwrap().measured;
        println!("throughput by {}: {gbit:.2} Gbit/s, {} packets", counts["by"], counts["packets"]);
        assert!(gbit > 0.0 && counts["packets"] != 0, "{counts:?}");
    }
}
by_both!(throughput);

/// Runs the packet tests with netem, in a virtual machine whose kernel has it, with and without root.
#[test]
fn netem_does_the_same_in_a_guest_that_has_it() {
    const TEST: &str = "packets::tests::figures::netem_does_the_same_in_a_guest_that_has_it";
    in_guest(TEST, &[], || {
        with_netfilter(TEST, || {
            // An emulated machine is slow, so split the tests between the root run and the rootless run.
            if nix::unistd::getuid().is_root()
                && std::fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| map.contains("4294967295"))
            {
                figures(By::Kernel);
                throughput(By::Kernel);
            } else {
                every_effect(By::Kernel);
                both_at_once(By::Kernel);
                death();
            }
        });
    });
}
