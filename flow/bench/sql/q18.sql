-- The latest bid of each bidder on each auction.
CREATE TABLE results (auction BIGINT, bidder BIGINT, price BIGINT, channel STRING, url STRING, note STRING, ts TIMESTAMP(3),
  PRIMARY KEY (auction, bidder) NOT ENFORCED) WITH ({upsert});
INSERT INTO results
  SELECT auction, bidder, price, channel, url, note, ts
  FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY bidder, auction ORDER BY ts DESC) AS place FROM bids)
  WHERE place = 1;
