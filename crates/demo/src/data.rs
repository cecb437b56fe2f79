//! The statements that create the sample. Every row is a function of its ID.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

pub(crate) const PRODUCTS: u32 = 500;
pub(crate) const CATEGORIES: [&str; 8] =
    ["Backpack", "Compass", "Jacket", "Kayak", "Lantern", "Paddle", "Stove", "Tent"];
const SERIES: [&str; 7] = ["Alpine", "Coastal", "Harbor", "Polar", "River", "Summit", "Trail"];
const COUNTRIES: [&str; 10] = ["US", "US", "US", "DE", "DE", "JP", "GB", "BR", "IN", "FR"];
const ROWS_PER_INSERT: u32 = 1000;
const YEAR_SECONDS: u64 = 365 * 24 * 3600;

pub(crate) fn customer_count(orders: u32) -> u32 {
    orders.div_ceil(10).max(2)
}

pub(crate) fn price(product: u32) -> f64 {
    f64::from(product * 7919 % 240 + 9) + 0.5
}

pub(crate) fn statements(orders: u32) -> impl Iterator<Item = String> {
    let pick = |words: &[&'static str], id: u32| words[id as usize % words.len()];
    let customer = move |id| {
        format!(
            "'customer{id}@example.com', '{}', 0, CURDATE() - INTERVAL {} DAY",
            pick(&COUNTRIES, id),
            365 + id % 900
        )
    };
    let product = move |id| {
        let category = pick(&CATEGORIES, id);
        format!("'{} {category} {id}', '{category}', {}, 10000", pick(&SERIES, id), price(id))
    };
    let purchase = move |id: u32| {
        let mut random = StdRng::seed_from_u64(id.into());
        [customer_count(orders), PRODUCTS, 4].map(|most| random.random_range(1..=most))
    };
    let order = move |id: u32| {
        let [customer, product, quantity] = purchase(id);
        let status = if id.is_multiple_of(29) { "returned" } else { "shipped" };
        let age = u64::from(orders - id) * YEAR_SECONDS / u64::from(orders);
        format!(
            "{customer}, '{status}', {}, NOW() - INTERVAL {age} SECOND",
            price(product) * f64::from(quantity)
        )
    };
    let item = move |id| {
        let [_, product, quantity] = purchase(id);
        format!("{product}, {quantity}")
    };
    let schema = include_str!("schema.sql").trim_end().split_terminator(';').map(|sql| sql.trim().to_owned());
    schema
        .chain(inserts("customers", customer_count(orders), customer))
        .chain(inserts("products", PRODUCTS, product))
        .chain(inserts("orders", orders, order))
        .chain(inserts("order_items", orders, item))
        .chain(["ANALYZE TABLE customers, products, orders, order_items".to_owned()])
}

fn inserts(table: &str, count: u32, values: impl Fn(u32) -> String) -> impl Iterator<Item = String> {
    (1..=count).step_by(ROWS_PER_INSERT as usize).map(move |first| {
        let rows: Vec<_> = (first..=count)
            .take(ROWS_PER_INSERT as usize)
            .map(|id| format!("({id}, {})", values(id)))
            .collect();
        format!("INSERT INTO {table} VALUES {}", rows.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_order_is_inserted_once() {
        let orders = statements(2001).filter(|sql| sql.starts_with("INSERT INTO orders "));
        assert_eq!(orders.map(|sql| sql.matches("NOW()").count()).collect::<Vec<_>>(), [1000, 1000, 1]);
    }
}
