SELECT name, k, v FROM customers CROSS JOIN UNNEST(scores) AS s (k, v);
