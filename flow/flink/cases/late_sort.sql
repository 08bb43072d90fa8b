SELECT v, ts FROM late ORDER BY ts;
