//! A program for BOLT to arrange. It panics on the argument `rare`, which the training never passes, and catches that panic.

use std::hint::black_box;

#[unsafe(no_mangle)]
#[inline(never)]
fn runs_often(number: u64, argument: &str) -> u64 {
    assert_ne!(argument, "rare");
    number.wrapping_mul(number)
}

#[unsafe(no_mangle)]
#[inline(never)]
fn runs_rarely() {
    println!("caught");
}

fn main() {
    let argument = std::env::args().nth(1).unwrap_or_default();
    let sum = || {
        (0..1000)
            .map(|number| runs_often(black_box(number), &argument))
            .sum::<u64>()
    };
    match std::panic::catch_unwind(sum) {
        Ok(sum) => println!("{sum}"),
        Err(_) => runs_rarely(),
    }
}
