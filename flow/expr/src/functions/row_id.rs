//! The hidden key of a view's rows.

use flow_model::{DataType, Value, codec};
use sha2::{Digest, Sha256};

use crate::call::Call;
use crate::{Expr, Result};

/// Returns 32 hexadecimal digits that differ for any other values, NULL included. Topics have them as
/// keys, so they are a stored format.
///
/// The values may be what a view hides, such as a card number. Without the `secret`, a reader of the
/// view could find one by trying all.
pub fn row_id(secret: &str, values: Vec<Expr>) -> Result<Expr> {
    let keyed = Sha256::new_with_prefix(secret);
    let mut call = Call::new("ROW_ID", values);
    // Plans are shown, and compared by their text.
    call.parameters = format!(" OF {}", hex::encode(&keyed.clone().finalize()[..4]));
    call.lazy(DataType::String, move |args, row, context| {
        let mut bytes = Vec::new();
        for arg in args {
            codec::put(&mut bytes, &arg.eval(row, context)?);
        }
        let hash = keyed.clone().chain_update(bytes).finalize();
        Ok(Value::string(hex::encode(&hash[..16])))
    })
}
