//! The co-signer's seeds when the operating system repeats its random numbers, as after a memory snapshot.

use keyless_cosigner::env::entropy;
use keyless_sim::entropy::seed_thread;
use keyless_sim::runtime::simulate_seed;
use rand::RngCore;
use rand::rngs::OsRng;

#[test]
fn seeds_differ_although_the_operating_system_repeats_but_a_simulation_replays_them() {
    keyless_sim::own_process!();
    let resume = || {
        let draw = || {
            seed_thread(1);
            (OsRng.next_u64(), entropy::bytes::<32>())
        };
        std::thread::spawn(draw).join().unwrap()
    };
    let (first, second) = (resume(), resume());
    assert_eq!(first.0, second.0);
    assert_ne!(first.1, second.1);
    let simulate = || simulate_seed(1, async || entropy::bytes::<32>());
    assert_eq!(simulate(), simulate());
}
