//! The shop's clients. Each repeats one activity on a connection of its own.

use std::convert::Infallible;
use std::time::Duration;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;

use crate::Shop;
use crate::data::{CATEGORIES, PRODUCTS, customer_count, price};

/// Each activity with its mean pause in milliseconds.
const CLIENTS: [(Activity, u64); 10] = [
    (Activity::Browse, 100),
    (Activity::Browse, 100),
    (Activity::Buy, 400),
    (Activity::Buy, 400),
    (Activity::ListOrders, 700),
    (Activity::SignUp, 2000),
    (Activity::Report, 5000),
    (Activity::Restock, 12_000),
    (Activity::GivePoints { from: 1, to: 2 }, 30_000),
    (Activity::GivePoints { from: 2, to: 1 }, 30_000),
];
const BEST_SELLER: u32 = 1;
/// Long enough to see the waiting buyers on the dashboard.
const RESTOCK_TIME: Duration = Duration::from_secs(5);
const GIFT_TIME: Duration = Duration::from_secs(1);
const RECONNECT_PAUSE: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy)]
enum Activity {
    Browse,
    Buy,
    /// Scans all orders until `customer_id` has an index.
    ListOrders,
    /// Sometimes fails with a duplicate key.
    SignUp,
    Report,
    /// Blocks the buyers of the best seller.
    Restock,
    /// Deadlocks with a gift in the other direction.
    GivePoints {
        from: u32,
        to: u32,
    },
}

pub(crate) async fn run(shop: &Shop) {
    let clients = CLIENTS.into_iter().zip(0..).map(|((activity, pause), seed)| async move {
        let mut random = StdRng::seed_from_u64(seed);
        loop {
            let Err(error) = repeat(shop, &mut random, activity, pause).await;
            tracing::debug!(?activity, %error, "a demo client lost its connection");
            sleep(RECONNECT_PAUSE).await;
        }
    });
    futures::future::join_all(clients).await;
}

async fn repeat(
    shop: &Shop,
    random: &mut StdRng,
    activity: Activity,
    pause: u64,
) -> Result<Infallible, Error> {
    let mut connection = Conn::new(shop.login.clone()).await?;
    loop {
        if let Err(error) = perform(shop, &mut connection, random, activity).await {
            tracing::debug!(?activity, %error, "a demo statement failed");
            connection.query_drop("ROLLBACK").await?;
        }
        sleep(Duration::from_millis(random.random_range(pause / 2..pause * 3 / 2))).await;
    }
}

async fn perform(shop: &Shop, sql: &mut Conn, random: &mut StdRng, activity: Activity) -> Result<(), Error> {
    let customer = random.random_range(1..=customer_count(shop.orders));
    let product = if random.random_bool(0.2) { BEST_SELLER } else { random.random_range(1..=PRODUCTS) };
    match activity {
        Activity::Browse => {
            let category = CATEGORIES[random.random_range(0..CATEGORIES.len())];
            sql.exec_drop(
                "SELECT id, name, price FROM products WHERE category = ? ORDER BY price LIMIT 10",
                (category,),
            )
            .await?;
            sql.exec_drop("SELECT name, price, stock FROM products WHERE id = ?", (product,)).await
        }
        Activity::Buy => {
            sql.query_drop("BEGIN").await?;
            sql.exec_drop("UPDATE products SET stock = stock - 1 WHERE id = ?", (product,)).await?;
            let order =
                "INSERT INTO orders (customer_id, status, total, placed_at) VALUES (?, 'new', ?, NOW())";
            sql.exec_drop(order, (customer, price(product))).await?;
            sql.exec_drop("INSERT INTO order_items VALUES (LAST_INSERT_ID(), ?, 1)", (product,)).await?;
            sql.query_drop("COMMIT").await
        }
        Activity::ListOrders => {
            let orders = "SELECT id, status, total, placed_at FROM orders \
                WHERE customer_id = ? ORDER BY placed_at DESC";
            sql.exec_drop(orders, (customer,)).await
        }
        Activity::SignUp => {
            let number = if random.random_bool(0.1) { customer } else { random.random() };
            let insert = "INSERT INTO customers (email, country, joined_on) VALUES (?, 'US', CURDATE())";
            sql.exec_drop(insert, (format!("customer{number}@example.com"),)).await
        }
        Activity::Report => {
            let revenue = "SELECT p.category, SUM(i.quantity * p.price) AS revenue \
                FROM (SELECT * FROM order_items ORDER BY order_id DESC LIMIT 1000) i \
                JOIN products p ON p.id = i.product_id GROUP BY p.category ORDER BY revenue DESC";
            sql.query_drop(revenue).await
        }
        Activity::Restock => {
            sql.query_drop("BEGIN").await?;
            sql.exec_drop("UPDATE products SET stock = stock + 20 WHERE id = ?", (BEST_SELLER,)).await?;
            sleep(RESTOCK_TIME).await;
            sql.query_drop("COMMIT").await
        }
        Activity::GivePoints { from, to } => {
            sql.query_drop("BEGIN").await?;
            sql.exec_drop("UPDATE customers SET points = points - 10 WHERE id = ?", (from,)).await?;
            sleep(GIFT_TIME).await;
            sql.exec_drop("UPDATE customers SET points = points + 10 WHERE id = ?", (to,)).await?;
            sql.query_drop("COMMIT").await
        }
    }
}
