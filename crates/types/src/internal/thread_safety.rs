//! Explicit `Send` and `Sync` for types through which much of the server is reachable.

/// Implements `Send` and `Sync` for a struct. It fails to compile unless all fields are listed and have both traits.
///
/// In each `#[async_trait]` method, the compiler derives these traits again for every type that the arguments can
/// reach, because it does not cache proofs under lifetime bounds. That takes seconds per method. An explicit
/// implementation ends the search.
///
/// ```
/// struct Shared { name: String, count: u32 }
/// tidewater_types::internal::send_and_sync!(Shared { name, count });
/// ```
///
/// ```compile_fail
/// struct Shared { name: String, count: std::cell::Cell<u32> }
/// tidewater_types::internal::send_and_sync!(Shared { name, count });
/// ```
///
/// ```compile_fail
/// struct Shared { name: String, count: u32 }
/// tidewater_types::internal::send_and_sync!(Shared { name });
/// ```
#[doc(hidden)]
#[macro_export]
macro_rules! internal_send_and_sync {
    ($name:ident { $($field:ident),+ $(,)? }) => {
        const _: fn(&$name) = |$name { $($field),+ }| {
            fn check<T: Send + Sync>(_: &T) {}
            $(check($field);)+
        };
        // SAFETY: the pattern above is exhaustive and checks each field, as the derived implementation would.
        unsafe impl Send for $name {}
        // SAFETY: as for `Send`.
        unsafe impl Sync for $name {}
    };
}
