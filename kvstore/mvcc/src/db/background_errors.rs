//! Keeps RocksDB writable when one of its own compactions meets damage.
//!
//! By default it refuses every later write. A failed compaction has changed nothing, so the damage is only recorded.
//! The `rocksdb` crate has no event listener, so this uses the C interface.

use super::damage::{DamageRecord, is_damage};
use crate::state_machine::StorageError;
use librocksdb_sys as ffi;
use rocksdb::{AsRawPtr, Options};
use std::ffi::{CStr, c_void};

/// RocksDB's `BackgroundErrorReason::kCompaction`.
const REASON_COMPACTION: u32 = 1;

/// Makes a database with these options report the damage that its compactions meet.
pub fn report_to(options: &mut Options, record: DamageRecord) {
    // SAFETY: the listener owns the box until it calls `release`, and the options own the listener. No callback is null.
    unsafe {
        let listener = ffi::rocksdb_eventlistener_create(
            Box::into_raw(Box::new(record)).cast(),
            Some(release),
            Some(ignore_job),
            Some(ignore_job),
            Some(ignore_job),
            Some(ignore_job),
            Some(ignore_event),
            Some(ignore_event),
            Some(ignore_job),
            Some(on_background_error),
            Some(ignore_event),
            Some(ignore_event),
        );
        ffi::rocksdb_options_add_eventlistener(options.as_raw_ptr(), listener);
    }
}

unsafe extern "C" fn on_background_error(record: *mut c_void, reason: u32, status: *mut ffi::rocksdb_status_ptr_t) {
    // SAFETY: `record` is the box of `report_to`, and `status` is valid during this call. The caller owns `text`.
    unsafe {
        let mut text = std::ptr::null_mut();
        ffi::rocksdb_status_ptr_get_error(status, &raw mut text);
        if text.is_null() {
            return;
        }
        let message = CStr::from_ptr(text).to_string_lossy().into_owned();
        ffi::rocksdb_free(text.cast());
        if reason == REASON_COMPACTION && is_damage(&message) {
            (*record.cast::<DamageRecord>()).record(StorageError(message));
            ffi::rocksdb_reset_status(status);
        }
    }
}

unsafe extern "C" fn release(record: *mut c_void) {
    // SAFETY: the listener's destructor calls this once, with the box of `report_to`.
    drop(unsafe { Box::from_raw(record.cast::<DamageRecord>()) });
}

extern "C" fn ignore_job<Information>(_: *mut c_void, _: *mut ffi::rocksdb_t, _: *const Information) {}

extern "C" fn ignore_event<Information>(_: *mut c_void, _: *const Information) {}
