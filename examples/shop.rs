//! A shop with carts, orders and payments. It never sells more than its stock, and charges each order once.
//!
//! Each step uses the cheapest consistency that keeps it correct. A cart has one writer, so a session at ONE is
//! enough. Customers compete for stock, so an order and its stock change together in a transaction. A payment
//! is a single row, so a lightweight transaction (LWT) is enough.
//!
//! The naive variant reads and then writes at QUORUM. No consistency level makes those two steps atomic.

use anyhow::Result;
use futures_util::future::try_join_all;
use quorate_client::ConsistencyLevel::One;
use quorate_examples::{Example, run, run_lwt};
use std::process::ExitCode;

const TABLES: [&str; 4] = [
    "CREATE TABLE carts (customer int PRIMARY KEY, item text)",
    // Every table of a transaction needs a transactional mode.
    "CREATE TABLE stock (item text PRIMARY KEY, units int) WITH transactional_mode = 'full'",
    "CREATE TABLE orders (customer int, item text, PRIMARY KEY (customer, item)) \
     WITH transactional_mode = 'full'",
    "CREATE TABLE payments (item text, customer int, PRIMARY KEY ((item, customer)))",
];
const SET_STOCK: &str = "UPDATE stock SET units = ? WHERE item = ?";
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
    let query = shop.cql("SELECT units FROM stock WHERE item = ?");
    let found = run("read stock", query.bind((item,))).await?;
    Ok(found.one::<(i32,)>()?.0)
}

/// Orders one unit, given the stock that the customer last saw. Returns false if it is sold out.
async fn order(shop: &Example, item: &str, customer: i32, shown: i32) -> Result<bool> {
    // Concurrent orders wait for each other, so the application needs no retry loop.
    const ORDER: &str = "BEGIN TRANSACTION \
        LET available = (SELECT units FROM stock WHERE item = ?); \
        IF available.units > 0 THEN \
            UPDATE stock SET units -= 1 WHERE item = ?; \
            INSERT INTO orders (customer, item) VALUES (?, ?); \
        END IF \
        COMMIT TRANSACTION";
    let label = format!("order of {customer}");
    if shop.is_naive {
        run(&label, shop.cql(SET_STOCK).bind((shown - 1, item))).await?;
        let insert = shop.cql("INSERT INTO orders (customer, item) VALUES (?, ?)");
        run(&label, insert.bind((customer, item))).await?;
        return Ok(true);
    }
    run_lwt(&label, shop.cql(ORDER).bind((item, item, customer, item))).await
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
    run("restock", shop.cql(SET_STOCK).bind((STOCK, item))).await?;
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
    let left = read_stock(shop, item).await?;
    if left + sold != STOCK {
        violations.push(format!("the stock of {item} is {left} after {sold} orders"));
    }
    Ok(violations)
}

#[tokio::main]
async fn main() -> Result<ExitCode> {
    let shop = Example::start(&TABLES).await?;
    let mut violations = sell(&shop, "tea").await?;
    shop.pause("Kill a node")?;
    violations.extend(sell(&shop, "coffee").await?);
    let invariant = "each order takes one unit from the stock, and is paid once";
    shop.finish(invariant, &violations).await
}
