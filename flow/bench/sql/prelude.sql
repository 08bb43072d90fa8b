-- Precedes each query, in both engines. The benchmark fills in the names in braces.
SET 'parallelism.default' = '1';
SET 'pipeline.object-reuse' = 'true';
SET 'execution.checkpointing.interval' = '30 s';
SET 'table.exec.sink.upsert-materialize' = 'NONE';
SET 'table.local-time-zone' = 'UTC';
-- The standard suite gives Flink these.
SET 'table.exec.mini-batch.enabled' = 'true';
SET 'table.exec.mini-batch.allow-latency' = '2 s';
SET 'table.exec.mini-batch.size' = '50000';
SET 'table.optimizer.distinct-agg.split.enabled' = 'true';

CREATE TABLE events (
  kind INT,
  person ROW<id BIGINT, name STRING, email STRING, card STRING, city STRING, region STRING, ts TIMESTAMP(3), note STRING>,
  auction ROW<id BIGINT, item STRING, details STRING, opening BIGINT, reserve BIGINT, ts TIMESTAMP(3), closes TIMESTAMP(3),
    seller BIGINT, category BIGINT, note STRING>,
  bid ROW<auction BIGINT, bidder BIGINT, price BIGINT, channel STRING, url STRING, ts TIMESTAMP(3), note STRING>,
  ts AS CASE kind WHEN 0 THEN person.ts WHEN 1 THEN auction.ts ELSE bid.ts END,
  WATERMARK FOR ts AS ts - INTERVAL '4' SECOND
) WITH ({source});

CREATE VIEW persons AS
  SELECT e.person.id AS id, e.person.name AS name, e.person.email AS email, e.person.card AS card, e.person.city AS city,
    e.person.region AS region, ts, e.person.note AS note
  FROM events e WHERE kind = 0;
CREATE VIEW auctions AS
  SELECT e.auction.id AS id, e.auction.item AS item, e.auction.details AS details, e.auction.opening AS opening,
    e.auction.reserve AS reserve, ts, e.auction.closes AS closes, e.auction.seller AS seller, e.auction.category AS category,
    e.auction.note AS note
  FROM events e WHERE kind = 1;
CREATE VIEW bids AS
  SELECT e.bid.auction AS auction, e.bid.bidder AS bidder, e.bid.price AS price, e.bid.channel AS channel,
    e.bid.url AS url, ts, e.bid.note AS note
  FROM events e WHERE kind = 2;
