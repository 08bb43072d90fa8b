-- Sellers of one category in three regions.
CREATE TABLE results (name STRING, city STRING, region STRING, auction BIGINT) WITH ({append});
INSERT INTO results
  SELECT p.name, p.city, p.region, a.id
  FROM auctions a JOIN persons p ON p.id = a.seller
  WHERE a.category = 10 AND p.region IN ('CA', 'ID', 'OR');
