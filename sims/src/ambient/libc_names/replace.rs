//! The macros that define a function in the place of libc's.

/// Returns libc's function of this name, which must have this type. Without one, the calling function fails.
///
/// Each thread looks it up once. Once for the process would need a `static`.
macro_rules! hidden {
    ($name:ident: $type:ty) => {{
        thread_local! {
            static ADDRESS: std::cell::Cell<*mut libc::c_void> = const { std::cell::Cell::new(std::ptr::null_mut()) };
        }
        if ADDRESS.get().is_null() {
            let name = concat!(stringify!($name), "\0");
            // SAFETY: the name is a C string.
            ADDRESS.set(unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr().cast()) });
        }
        // SAFETY: the address is that of a function of this type, or null, which is the representation of `None`.
        match unsafe { std::mem::transmute::<*mut libc::c_void, Option<$type>>(ADDRESS.get()) } {
            Some(function) => function,
            None => return $crate::ambient::libc_names::fail(libc::ENOSYS) as _,
        }
    }};
}

/// Defines functions of libc. On a thread of a simulated process, the body answers with an `io::Result`.
/// On other threads, and after a `None` at a `?`, libc answers.
macro_rules! replace {
    (|$caller:ident, $real:ident| $($(#[$doc:meta])* fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty $body:block)*) => {$(
        $(#[$doc])*
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name($($argument: $type),*) -> $result {
            let $real = hidden!($name: unsafe extern "C" fn($($type),*) -> $result);
            // SAFETY: the arguments are as the function's manual requires them, and the body uses them only so.
            unsafe {
                let answer = $crate::kernel::Caller::with(|$caller| {
                    let _ = $caller;
                    let answer: std::io::Result<$result> = $body;
                    Some(answer)
                });
                answer.map_or_else(|| $real($($argument),*), $crate::ambient::libc_names::returned)
            }
        }
    )*};
}
