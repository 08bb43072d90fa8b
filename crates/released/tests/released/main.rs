//! Uses every released public item.
