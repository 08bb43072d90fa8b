-- Recorded in batch mode: as a stream, Flink 2.2.1 omits windows of this query although no row is late.
SET 'execution.runtime-mode' = 'batch';
SELECT window_start, window_end, COUNT(*)
FROM TABLE(TUMBLE(TABLE orders, DESCRIPTOR(ts), INTERVAL '30' SECOND, INTERVAL '7' SECOND))
GROUP BY window_start, window_end;
