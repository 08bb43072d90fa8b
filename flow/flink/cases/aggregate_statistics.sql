SELECT product, STDDEV_SAMP(quantity), VAR_POP(quantity), ROUND(STDDEV_POP(CAST(price AS DOUBLE)), 6),
  ROUND(VAR_SAMP(CAST(price AS DOUBLE)), 6)
FROM orders GROUP BY product;
