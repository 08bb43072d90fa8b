SELECT id,
  f + x,
  x + f,
  f * 2.5E0,
  f / x,
  d + f,
  IF(b, f, x),
  COALESCE(f, x),
  ARRAY[f, x],
  f < x,
  CAST(big AS DOUBLE) * 500,
  CAST(big AS DOUBLE),
  CAST(-i AS FLOAT)
FROM samples;
