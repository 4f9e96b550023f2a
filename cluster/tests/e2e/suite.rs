//! Runs tests one after the other, with the command line and the output of `cargo test`.
//!
//! The `machines` tests use this file too.

use clap::Parser;
use libtest_mimic::{Arguments, Trial};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::process::ExitCode;
use std::sync::mpsc;
use std::time::Instant;

/// The options of libtest-mimic, and two more that libtest has.
#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    libtest: Arguments,
    /// Further filters. A test runs if it matches any filter
    more_filters: Vec<String>,
    /// Print the time of each test
    #[arg(long)]
    report_time: bool,
}

impl CommandLine {
    fn matches_a_filter(&self, name: &str) -> bool {
        let mut filters = self.libtest.filter.iter().chain(&self.more_filters);
        let matches = |filter: &String| {
            if self.libtest.exact {
                name == filter
            } else {
                name.contains(filter)
            }
        };
        self.libtest.filter.is_none() || filters.any(matches)
    }
}

/// One test, which fails by panicking.
pub struct Test {
    pub name: &'static str,
    pub body: Box<dyn FnOnce() + Send>,
    /// What to print after a failure, such as the end of a log.
    pub on_failure: Box<dyn FnOnce() + Send>,
}

/// Runs the tests that the command line selects. Each test is dropped when it ends, with the fixtures that it holds.
pub fn run(tests: Vec<Test>) -> ExitCode {
    let command_line = CommandLine::parse();
    let (time_sender, times) = mpsc::channel();
    let mut trials = Vec::new();
    for test in tests {
        if !command_line.matches_a_filter(test.name) {
            continue;
        }
        let time_sender = time_sender.clone();
        trials.push(Trial::test(test.name, move || {
            let began = Instant::now();
            let outcome = catch_unwind(AssertUnwindSafe(test.body));
            time_sender.send((test.name, began.elapsed())).unwrap();
            if let Err(panic) = outcome {
                (test.on_failure)();
                resume_unwind(panic);
            }
            Ok(())
        }));
    }
    let arguments = Arguments {
        filter: None,
        // The tests share a cluster, and some restart it.
        test_threads: Some(1),
        ..command_line.libtest
    };
    let conclusion = libtest_mimic::run(&arguments, trials);
    if command_line.report_time {
        for (name, time) in times.try_iter() {
            println!("time {name} <{:.3}s>", time.as_secs_f64());
        }
    }
    conclusion.exit_code()
}
