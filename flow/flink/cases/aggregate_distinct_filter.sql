SELECT product, COUNT(DISTINCT customer), SUM(DISTINCT quantity), MAX(price) FILTER (WHERE quantity > 5),
  COUNT(DISTINCT customer) FILTER (WHERE price > 50), COUNT(*) FILTER (WHERE currency = 'EUR')
FROM orders GROUP BY product;
