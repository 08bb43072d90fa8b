SELECT product, COLLECT(quantity), ARRAY_AGG(id) FROM orders GROUP BY product;
