//! A shop with carts, orders and payments. It never sells more than its stock, and charges each order once.
//!
//! Each step uses the cheapest consistency that keeps it correct. A cart has one writer, so a session at ONE is
//! enough. Customers compete for stock, so an order needs a lightweight transaction (LWT).
//!
//! The naive variant reads and then writes at QUORUM. No consistency level makes those two steps atomic.

use anyhow::Result;
use futures_util::future::try_join_all;
use quorate_client::ConsistencyLevel::{One, Serial};
use quorate_client::{Client, Query};
use quorate_examples::{Example, run, run_lwt};
use std::process::ExitCode;

const TABLES: [&str; 3] = [
    "CREATE TABLE carts (customer int PRIMARY KEY, item text)",
    // An LWT covers one partition, so an item's stock is stored with its orders.
    "CREATE TABLE orders (item text, customer int, stock int static, PRIMARY KEY (item, customer))",
    "CREATE TABLE payments (item text, customer int, PRIMARY KEY ((item, customer)))",
];
const STOCK: i32 = 2;
const CUSTOMERS: i32 = 3;

/// Puts an item into a cart, and returns what the customer sees on the next page.
async fn add_to_cart(client: &Client, customer: i32, item: &str) -> Result<String> {
    // The session remembers which replica has the write, and reads from that one.
    let session = client.session();
    let add = Query::new("UPDATE carts SET item = ? WHERE customer = ?").bind((item, customer));
    run(&session, "add to cart", add.consistency(One)).await?;
    let show = Query::new("SELECT item FROM carts WHERE customer = ?").bind((customer,));
    let cart = run(&session, "show cart", show.consistency(One)).await?;
    Ok(cart.single()?)
}

async fn read_stock(client: &Client, item: &str) -> Result<i32> {
    let query = Query::new("SELECT stock FROM orders WHERE item = ? LIMIT 1").bind((item,));
    let found = run(client, "read stock", query.consistency(Serial)).await?;
    Ok(found.single()?)
}

/// Orders one unit, given the stock that the customer last saw. Returns false if it is sold out.
async fn order(shop: &Example, item: &str, customer: i32, mut stock: i32) -> Result<bool> {
    const INSERT: &str = "INSERT INTO orders (item, customer, stock) VALUES (?, ?, ?)";
    const ORDER: &str = "BEGIN BATCH \
        UPDATE orders SET stock = ? WHERE item = ? IF stock = ?; \
        INSERT INTO orders (item, customer) VALUES (?, ?); \
        APPLY BATCH";
    let label = format!("order of {customer}");
    while stock > 0 {
        if shop.is_naive {
            let query = Query::new(INSERT).bind((item, customer, stock - 1));
            run(&shop.client, &label, query).await?;
            return Ok(true);
        }
        let query = Query::new(ORDER).bind((stock - 1, item, stock, item, customer));
        if run_lwt(&shop.client, &label, query).await? {
            return Ok(true);
        }
        // Another customer was faster.
        stock = read_stock(&shop.client, item).await?;
    }
    Ok(false)
}

/// Records the payment of an order. Returns whether this call counts as a new payment.
async fn pay(shop: &Example, item: &str, customer: i32) -> Result<bool> {
    const PAY: &str = "INSERT INTO payments (item, customer) VALUES (?, ?)";
    let label = format!("payment of {customer}");
    if shop.is_naive {
        run(&shop.client, &label, Query::new(PAY).bind((item, customer))).await?;
        return Ok(true);
    }
    let query = Query::new(format!("{PAY} IF NOT EXISTS")).bind((item, customer));
    run_lwt(&shop.client, &label, query).await
}

/// Lets all customers buy an item at once, and returns the violations of the invariant.
async fn sell(shop: &Example, item: &str) -> Result<Vec<String>> {
    let restock = Query::new("UPDATE orders SET stock = ? WHERE item = ? IF stock = null")
        .bind((STOCK, item));
    run_lwt(&shop.client, "restock", restock).await?;
    let shown = read_stock(&shop.client, item).await?;
    let orders = (0..CUSTOMERS).map(async |customer| {
        let in_cart = add_to_cart(&shop.client, customer, item).await?;
        let has_ordered = order(shop, &in_cart, customer, shown).await?;
        anyhow::Ok(has_ordered.then_some(customer))
    });
    let (mut sold, mut violations) = (0, Vec::new());
    for customer in try_join_all(orders).await?.into_iter().flatten() {
        sold += 1;
        // The customer clicks twice.
        let (first, second) =
            tokio::try_join!(pay(shop, item, customer), pay(shop, item, customer))?;
        let charges = u8::from(first) + u8::from(second);
        if charges != 1 {
            violations.push(format!(
                "customer {customer} paid {charges} times for {item}"
            ));
        }
    }
    if sold != STOCK {
        violations.push(format!("sold {sold} of {STOCK} units of {item}"));
    }
    Ok(violations)
}

#[tokio::main]
async fn main() -> Result<ExitCode> {
    let shop = Example::start(&TABLES).await?;
    let mut violations = sell(&shop, "tea").await?;
    shop.pause("Kill a node")?;
    violations.extend(sell(&shop, "coffee").await?);
    let invariant = "the stock is never negative, and each order is paid once";
    shop.finish(invariant, &violations).await
}
