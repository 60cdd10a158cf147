//! Batches: blocks of records with the same bytes on disk and on the wire (spec/07-batch.md).
//!
//! No field of a header is used before its CRC has been verified, and no byte is read beyond the length that
//! it gives.
//!
//! The header is little-endian, and batches begin at multiples of 8:
//!
//! ```text
//!  0 u32 magic "NCB1"        4 u32 header_crc (8..64, seeded)   8 u32 body_len          12 u32 body_crc
//! 16 u64 base_offset        24 i64 base_time ns                32 u32 last_time_delta  36 u32 offset_span
//! 40 u32 record_count       44 u32 epoch                       48 u64 durable_offset   56 u32 previous header's crc
//! 60 u8 kind                61 u8 codec                        62 u16 attributes
//! ```

mod atomic;
mod borrowed;
mod builder;
pub mod compression;
mod decode;
pub mod digest;
mod header;
pub mod known_headers;
mod published;
pub mod record;
mod span;
mod stream;

pub use self::atomic::{AppendTooLarge, AtomicBatch};
pub use self::borrowed::{BorrowedRecord, BorrowedRecords, RecordBatch};
pub use self::builder::{BatchBuilder, Stamp, seal_batch};
pub(crate) use self::decode::records_of;
pub use self::decode::{Batch, RecordView, Records};
pub use self::header::{
    BatchError, BatchHeader, BatchKind, HEADER_LEN, MAGIC, PRODUCER_PREFIX, RECORD_PREFIX, header_crc,
};
pub use self::span::BatchSpan;
pub use self::stream::BatchStream;
