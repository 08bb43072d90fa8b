-- The totals and the last note of each customer.
CREATE TABLE orders (customer STRING, v BIGINT, note STRING) WITH ({source});
CREATE TABLE results (customer STRING, n BIGINT, total BIGINT, note STRING, PRIMARY KEY (customer) NOT ENFORCED) WITH ({upsert});
INSERT INTO results SELECT customer, COUNT(*), SUM(v), LAST_VALUE(note) FROM orders GROUP BY customer;
