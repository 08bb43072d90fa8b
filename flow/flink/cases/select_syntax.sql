SELECT o.id, s.carrier, c.name // it's a comment
FROM (orders o JOIN shipments s ON o.id = s.order_id) LEFT JOIN customers c ON c.name = o.customer
UNION ALL
SELECT * FROM (SELECT id, customer FROM orders WHERE id > 12) AS a NATURAL JOIN (SELECT order_id AS id, carrier FROM shipments) AS b;
