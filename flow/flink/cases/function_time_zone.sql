SET 'table.local-time-zone' = 'Europe/Berlin';
SELECT id,
  CAST(ltz AS STRING),
  CAST(ltz AS TIMESTAMP(3)),
  CAST(ts AS TIMESTAMP_LTZ(3)),
  CAST(ltz AS DATE),
  HOUR(ltz),
  FLOOR(ltz TO DAY),
  ltz + INTERVAL '1' DAY,
  ltz + INTERVAL '1' MONTH,
  DATE_FORMAT(ltz, 'dd HH:mm'),
  FROM_UNIXTIME(i, 'dd HH:mm XXX'),
  UNIX_TIMESTAMP(CAST(ts AS STRING)),
  TO_TIMESTAMP_LTZ(DATE_FORMAT(ts, 'yyyy-MM-dd HH:mm:ss')),
  TO_TIMESTAMP_LTZ(CAST(ts AS STRING), 'yyyy-MM-dd HH:mm:ss.SSS', 'Asia/Tokyo'),
  CURRENT_TIMESTAMP > ltz,
  CURRENT_DATE > dt
FROM samples;
