#![no_main]
libfuzzer_sys::fuzz_target!(|input: &[u8]| keelson_fuzz::proxy_protocol(input));
