//! A shop that can sell more than it has, with the assertions of Antithesis's SDK.

use antithesis_sdk::{
    antithesis_init, assert_always, assert_always_less_than, assert_sometimes, assert_sometimes_all,
    lifecycle, random,
};
use serde_json::json;

fn main() {
    antithesis_init();
    lifecycle::setup_complete(&json!({}));
    let sold: u64 = (0..4).map(|_| random::get_random() % 3).sum();
    lifecycle::send_event("sale", &json!({ "sold": sold }));
    assert_always_less_than!(sold, 9, "orders are small", &json!({}));
    assert_sometimes_all!({ some: sold > 0, few: sold < 5 }, "a part is sold", &json!({}));
    assert_always!(sold <= 5, "the stock suffices", &json!({ "stock": 5 }));
    if sold > 100 {
        assert_sometimes!(sold > 200, "a bulk order arrives", &json!({}));
    }
}
