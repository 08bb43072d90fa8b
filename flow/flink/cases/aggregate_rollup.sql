SELECT product, currency, GROUPING(product), GROUPING_ID(product, currency), COUNT(*), COUNT(DISTINCT currency), SUM(price)
FROM orders GROUP BY ROLLUP (product, currency);
