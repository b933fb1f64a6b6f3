//! Passes columns of numbers to JavaScript as typed arrays.

use napi::bindgen_prelude::{
    BigUint64ArraySlice, Env, Float64ArraySlice, Result, ToNapiValue, Uint32ArraySlice,
};
use napi::sys;

/// Numbers that are copied into an engine-owned typed array. An external array would need a finaliser, which costs more
/// than copying a few numbers.
pub struct Numbers<N>(Vec<N>);

impl<N> From<Vec<N>> for Numbers<N> {
    fn from(numbers: Vec<N>) -> Self {
        Numbers(numbers)
    }
}

macro_rules! typed_array {
    ($number:ty, $array:ident) => {
        impl ToNapiValue for Numbers<$number> {
            unsafe fn to_napi_value(env: sys::napi_env, numbers: Self) -> Result<sys::napi_value> {
                let array = $array::copy_from(&Env::from_raw(env), numbers.0)?;
                // SAFETY: the caller passes this thread's environment.
                unsafe { ToNapiValue::to_napi_value(env, array) }
            }
        }
    };
}

typed_array!(u32, Uint32ArraySlice);
typed_array!(u64, BigUint64ArraySlice);
typed_array!(f64, Float64ArraySlice);

/// Converts an offset. It cannot saturate in practice, because the client's receive limit is far below 4 GiB.
pub fn offset(at: usize) -> u32 {
    u32::try_from(at).unwrap_or(u32::MAX)
}
