SELECT currency, customer, product, GROUPING(currency, customer), SUM(quantity) FROM orders
GROUP BY currency, GROUPING SETS ((customer, product), product, ());
