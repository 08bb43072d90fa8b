SELECT * FROM rates /*+ OPTIONS('csv.null-literal' = 'GBP') */;
