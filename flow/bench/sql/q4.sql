-- The mean winning price of each category.
CREATE TABLE results (category BIGINT, mean BIGINT, PRIMARY KEY (category) NOT ENFORCED) WITH ({upsert});
INSERT INTO results
  SELECT category, AVG(winning) FROM (
    SELECT a.category, MAX(b.price) AS winning
    FROM auctions a JOIN bids b ON b.auction = a.id AND b.ts >= a.ts AND b.ts <= a.closes
    GROUP BY a.id, a.category)
  GROUP BY category;
