//! The reader of RocksDB's C header, which the build script of `librocksdb-sys` uses.

#[path = "../../librocksdb-sys/build/header.rs"]
mod header;

#[test]
fn each_form_becomes_rust() {
    let cases = [
        (
            "typedef struct t t;",
            "#[repr(C)]\n#[derive(Clone, Copy)]\npub struct t {\n    _private: [u8; 0],\n}\n",
        ),
        (
            "typedef struct s { const char* data; size_t size; } s;",
            "#[repr(C)]\n#[derive(Clone, Copy)]\npub struct s {\n    pub data: *const libc::c_char,\n    pub size: usize,\n}\n",
        ),
        (
            "typedef int (*cb)(void* state, char** result);",
            "pub type cb = Option<unsafe extern \"C\" fn(_: *mut libc::c_void, _: *mut *mut libc::c_char) -> libc::c_int>;\n",
        ),
        (
            "enum { a, b = 1 << 2, c, };",
            "pub const a: libc::c_uint = 0;\npub const b: libc::c_uint = 1<<2;\npub const c: libc::c_uint = b + 1;\n",
        ),
        (
            "#ifdef __cplusplus\nextern \"C\" {\n#endif\n/* One,\n two */ extern ROCKSDB_LIBRARY_API void f(void); // three",
            "unsafe extern \"C\" {\n    pub fn f();\n}\n",
        ),
        (
            "extern unsigned char g(const char* const keys[], void (*)(void*), unsigned long long n);",
            "unsafe extern \"C\" {\n    pub fn g(_: *const *const libc::c_char, _: Option<unsafe extern \"C\" fn(_: *mut libc::c_void)>, \
             _: libc::c_ulonglong) -> libc::c_uchar;\n}\n",
        ),
    ];
    for (c, rust) in cases {
        assert_eq!(header::translate(c).as_deref(), Ok(rust), "{c}");
    }
}

#[test]
fn what_is_not_known_is_refused() {
    for c in [
        "int x;",
        "extern long f(void);",
        "extern int f(int x[3]);",
        "enum { a",
        "extern struct s* f(void);",
        "typedef struct t",
    ] {
        assert!(header::translate(c).is_err(), "{c}");
    }
}
