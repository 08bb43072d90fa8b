SELECT * FROM (SELECT product, id, ROW_NUMBER() OVER (PARTITION BY product ORDER BY price DESC) AS n FROM orders) WHERE n <= 2;
