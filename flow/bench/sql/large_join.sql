-- Each order with its customer. The first record of a customer registers it.
CREATE TABLE events (is_first BOOLEAN, customer STRING, v BIGINT, note STRING) WITH ({source});
CREATE TABLE results (customer STRING, v BIGINT, note STRING, customer_note STRING) WITH ({append});
INSERT INTO results
  SELECT o.customer, o.v, o.note, c.note
  FROM (SELECT * FROM events WHERE NOT is_first) o JOIN (SELECT * FROM events WHERE is_first) c ON o.customer = c.customer;
