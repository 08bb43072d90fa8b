-- For the first result and the takeover.
CREATE TABLE visits (k BIGINT) WITH ({source});
CREATE TABLE results (k BIGINT, n BIGINT, PRIMARY KEY (k) NOT ENFORCED) WITH ({upsert});
INSERT INTO results SELECT k, COUNT(*) FROM visits GROUP BY k;
