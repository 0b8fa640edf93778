//! A shop with carts, orders and payments. It never sells more than its stock, and charges each order once.
//!
//! Each step uses the cheapest consistency that keeps it correct. A cart has one writer, so a session at ONE is
//! enough. Customers compete for stock, so an order needs a lightweight transaction (LWT).
//!
//! The naive variant reads and then writes at QUORUM. No consistency level makes those two steps atomic.

use anyhow::Result;
use futures_util::future::try_join_all;
use quorate_client::ConsistencyLevel::{One, Serial};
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
async fn add_to_cart(shop: &Example, customer: i32, item: &str) -> Result<String> {
    // The session remembers which replica has the write, and reads from that one.
    let session = shop.client.session();
    let add = session.cql("UPDATE carts SET item = ? WHERE customer = ?");
    run("add to cart", add.bind((item, customer)).consistency(One)).await?;
    let show = session.cql("SELECT item FROM carts WHERE customer = ?");
    let cart = run("show cart", show.bind((customer,)).consistency(One)).await?;
    Ok(cart.one::<(String,)>()?.0)
}

async fn read_stock(shop: &Example, item: &str) -> Result<i32> {
    let query = shop.cql("SELECT stock FROM orders WHERE item = ? LIMIT 1");
    let found = run("read stock", query.bind((item,)).consistency(Serial)).await?;
    Ok(found.one::<(i32,)>()?.0)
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
            run(&label, shop.cql(INSERT).bind((item, customer, stock - 1))).await?;
            return Ok(true);
        }
        let values = (stock - 1, item, stock, item, customer);
        if run_lwt(&label, shop.cql(ORDER).bind(values)).await? {
            return Ok(true);
        }
        // Another customer was faster.
        stock = read_stock(shop, item).await?;
    }
    Ok(false)
}

/// Records the payment of an order. Returns whether this call counts as a new payment.
async fn pay(shop: &Example, item: &str, customer: i32) -> Result<bool> {
    const PAY: &str = "INSERT INTO payments (item, customer) VALUES (?, ?)";
    let label = format!("payment of {customer}");
    if shop.is_naive {
        run(&label, shop.cql(PAY).bind((item, customer))).await?;
        return Ok(true);
    }
    let query = shop.cql(format!("{PAY} IF NOT EXISTS"));
    run_lwt(&label, query.bind((item, customer))).await
}

/// Lets all customers buy an item at once, and returns the violations of the invariant.
async fn sell(shop: &Example, item: &str) -> Result<Vec<String>> {
    let restock = shop.cql("UPDATE orders SET stock = ? WHERE item = ? IF stock = null");
    run_lwt("restock", restock.bind((STOCK, item))).await?;
    let shown = read_stock(shop, item).await?;
    let orders = (0..CUSTOMERS).map(async |customer| {
        let in_cart = add_to_cart(shop, customer, item).await?;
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
