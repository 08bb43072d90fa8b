SELECT product, FIRST_VALUE(customer), LAST_VALUE(quantity), LISTAGG(customer), LISTAGG(DISTINCT currency, '|')
FROM orders GROUP BY product;
