SELECT id,
  CARDINALITY(MAP['one', i, 'two', j, 'six', 6]),
  MAP_KEYS(MAP['one', i, 'two', j, 'six', 6]),
  MAP_VALUES(MAP['one', i, 'two', j, 'six', 6]),
  MAP_ENTRIES(MAP['one', i, 'two', j, 'six', 6]),
  JSON_STRING(MAP['one', i, 'two', j, 'six', 6]),
  MAP['one', i, 'two', j, 'six', 6],
  MAP['an', i, 'a', j][t],
  MAP[20, s, 3, t],
  MAP_FROM_ARRAYS(ARRAY['z', 'a'], ARRAY[i, j]),
  MAP_UNION(MAP['a', i, 'b', i], MAP['a', j]),
  ROW(i, t)
FROM samples;
