//! [`ImportedStream`]: reads the record batches of another library's Arrow stream.
//!
//! The reader of `arrow_array` cannot be used, because it refuses the null columns of polars.

use super::mismatch::Mismatch;
use arrow_array::{
    RecordBatch, RecordBatchOptions, StructArray,
    ffi::{FFI_ArrowArray, FFI_ArrowSchema, from_ffi_and_data_type},
    ffi_stream::FFI_ArrowArrayStream,
};
use arrow_schema::{ArrowError, DataType, Field, Schema, SchemaRef};
use std::ffi::{CStr, c_int, c_void};

/// Use it without the GIL, because the library may wait for threads that need it.
pub struct ImportedStream {
    stream: FFI_ArrowArrayStream,
    pub schema: SchemaRef,
}

impl ImportedStream {
    pub fn new(mut stream: FFI_ArrowArrayStream) -> Result<Self, String> {
        let get_schema =
            stream.release().and(stream.get_schema()).ok_or("the stream was already consumed")?;
        let mut schema = FFI_ArrowSchema::empty();
        // SAFETY: the function belongs to this stream, which is not released.
        let status = unsafe { get_schema(&raw mut stream, &raw mut schema) };
        check(&mut stream, status)?;
        let schema = match schema.format() {
            "+s" => Schema::new(schema.children().map(column).collect::<Result<Vec<_>, _>>()?).into(),
            _ => return Err("the stream has single values instead of rows".into()),
        };
        Ok(ImportedStream { stream, schema })
    }

    pub fn next_batch(&mut self) -> Result<Option<RecordBatch>, String> {
        let get_next = self.stream.get_next().ok_or("the stream was already consumed")?;
        let mut array = FFI_ArrowArray::empty();
        // SAFETY: the function belongs to this stream, which is not released.
        let status = unsafe { get_next(&raw mut self.stream, &raw mut array) };
        check(&mut self.stream, status)?;
        if array.is_released() {
            return Ok(None);
        }
        self.batch_of(array).map(Some).map_err(|error| error.to_string())
    }

    fn batch_of(&self, mut array: FFI_ArrowArray) -> Result<RecordBatch, ArrowError> {
        let data_type = DataType::Struct(self.schema.fields().clone());
        // SAFETY: the stream has produced the array, so it is valid and has the type of the stream's schema.
        let data = unsafe {
            remove_buffers_of_nulls((&raw mut array).cast(), &data_type);
            from_ffi_and_data_type(array, data_type)?
        };
        if data.null_count() > 0 {
            return Err(ArrowError::InvalidArgumentError("a whole row is null".into()));
        }
        let options = RecordBatchOptions::new().with_row_count(Some(data.len()));
        RecordBatch::try_new_with_options(
            self.schema.clone(),
            StructArray::from(data).into_parts().1,
            &options,
        )
    }
}

/// Converts the field of a column. A dictionary's field takes the extension type of its values, for which
/// `DataType::Dictionary` has no place.
fn column(schema: &FFI_ArrowSchema) -> Result<Field, String> {
    let convert = || {
        if schema.children().any(has_dictionary_of_extension) {
            return Err(ArrowError::NotYetImplemented("a nested dictionary of an extension type".into()));
        }
        let field = Field::try_from(schema)?;
        Ok(match schema.dictionary().map(Field::try_from).transpose()? {
            Some(values) if values.extension_type_name().is_some() => {
                field.with_metadata(values.metadata().clone())
            }
            _ => field,
        })
    };
    convert().map_err(|error| {
        let mismatch = Mismatch::new(format!("its type is not supported ({error}); cast the column"));
        mismatch.in_field(schema.name().unwrap_or_default()).to_string()
    })
}

fn has_dictionary_of_extension(schema: &FFI_ArrowSchema) -> bool {
    let is_extension =
        |values| Field::try_from(values).is_ok_and(|values| values.extension_type_name().is_some());
    schema.dictionary().is_some_and(is_extension) || schema.children().any(has_dictionary_of_extension)
}

/// Returns the library's message if the last call has failed.
fn check(stream: &mut FFI_ArrowArrayStream, status: c_int) -> Result<(), String> {
    if status == 0 {
        return Ok(());
    }
    // SAFETY: the last call has failed. The text is valid until the next call.
    let message = unsafe {
        let text = stream.get_last_error().map(|get| get(stream)).filter(|text| !text.is_null());
        text.map(|text| CStr::from_ptr(text).to_string_lossy().into_owned())
    };
    Err(message.unwrap_or_else(|| format!("error code {status}")))
}

/// The first fields of `ArrowArray` in the C data interface.
#[repr(C)]
struct ArrayHeader {
    length: i64,
    null_count: i64,
    offset: i64,
    buffer_count: i64,
    child_count: i64,
    buffers: *mut *const c_void,
    children: *mut *mut ArrayHeader,
}

/// polars gives an array of the type null one unused buffer, where the specification has none.
///
/// # Safety
/// `array` must be a valid `ArrowArray` of this type, which the caller owns.
unsafe fn remove_buffers_of_nulls(array: *mut ArrayHeader, data_type: &DataType) {
    let children = match data_type {
        // SAFETY: guaranteed by the caller. The array is released through its private data.
        DataType::Null => return unsafe { (*array).buffer_count = 0 },
        DataType::Struct(fields) => &fields[..],
        DataType::List(item)
        | DataType::LargeList(item)
        | DataType::FixedSizeList(item, _)
        | DataType::Map(item, _) => std::slice::from_ref(item),
        _ => return,
    };
    // SAFETY: a valid array has `child_count` valid children, which it owns.
    unsafe {
        for (index, child) in children.iter().enumerate().take((*array).child_count.try_into().unwrap_or(0)) {
            remove_buffers_of_nulls(*(*array).children.add(index), child.data_type());
        }
    }
}
