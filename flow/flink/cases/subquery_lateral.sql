SELECT p.product, id, price FROM (SELECT DISTINCT product FROM orders) AS p,
  LATERAL (SELECT id, price FROM orders WHERE product = p.product ORDER BY price DESC LIMIT 2);
