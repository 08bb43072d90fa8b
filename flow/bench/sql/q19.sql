-- The ten highest bids on each auction.
CREATE TABLE results (auction BIGINT, bidder BIGINT, price BIGINT, channel STRING, url STRING, note STRING, ts TIMESTAMP(3),
  place BIGINT, PRIMARY KEY (auction, place) NOT ENFORCED) WITH ({upsert});
INSERT INTO results
  SELECT auction, bidder, price, channel, url, note, ts, place
  FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY auction ORDER BY price DESC) AS place FROM bids)
  WHERE place <= 10;
