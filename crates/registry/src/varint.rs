//! Zigzag varints, which Avro and the message indexes of Protobuf use.

use protox::prost::encoding::{decode_varint, encode_varint};

use crate::error::Checked;

pub(crate) fn write(number: i64, out: &mut Vec<u8>) {
    encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), out);
}

pub(crate) fn read(input: &mut &[u8]) -> Checked<i64> {
    let zigzag = decode_varint(input).map_err(|_invalid| "a number is cut off or too long")?;
    Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
}
