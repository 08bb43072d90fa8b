CREATE VIEW shipped AS SELECT /*+ STATE_TTL('o' = '1d', 'shipments' = '0') */ product, carrier
FROM orders o JOIN shipments ON id = order_id;
SELECT /*+ STATE_TTL('shipped' = '12 h') */ product, COUNT(*) FROM shipped GROUP BY product;
