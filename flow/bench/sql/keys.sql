-- Visits the keys in a scattered order, and then the first ones again. The factor is prime.
CREATE TABLE numbers (i BIGINT) WITH ('connector' = 'datagen', 'rows-per-second' = '1000000000',
  'fields.i.kind' = 'sequence', 'fields.i.start' = '1', 'fields.i.end' = '{rows}');
CREATE TABLE results (k BIGINT, total BIGINT, PRIMARY KEY (k) NOT ENFORCED) WITH ({upsert});
INSERT INTO results
  SELECT k, SUM(i) FROM (SELECT MOD(i * 2654435761, CAST({keys} AS BIGINT)) AS k, i FROM numbers)
  GROUP BY k HAVING COUNT(*) = 2;
