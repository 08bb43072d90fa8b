// The files of jobs that the browser tests deploy.

/** Copies the JSON arrays of `t20`, element by element, and skips other records. `BROKER` stands for the Kafka address. */
export const CONNECTOR = `
apiVersion: 0.1.0
meta: {name: copier, type: kafka-sink, topic: t20, on-error: skip, consumer: {offset: {start: beginning}}}
transforms: [{uses: array-map-json}]
kafka:
  url: BROKER
  topic: t21
  options: {security.protocol: SASL_PLAINTEXT, sasl.mechanism: PLAIN, sasl.username: admin, sasl.password: pw}
`;

/** Sums the cents of each customer of `t21` in the state `spent`. */
export const DATAFLOW = `
apiVersion: 0.6.0
meta: {name: sums, version: 0.1.0, namespace: local}
config: {converter: json, consumer: {default_starting_offset: {position: Beginning}}}
types:
  order: {type: object, properties: {customer: {type: string}, cents: {type: i64}}}
topics:
  t21: {schema: {value: {type: order}}}
services:
  sum:
    sources: [{type: topic, id: t21}]
    states:
      spent: {type: keyed-state, properties: {key: {type: string}, value: {type: arrow-row, properties: {cents: {type: i64}}}}}
    partition:
      assign-key: {lang: javascript, run: "function customer(order) { return order.customer; }"}
      update-state: {lang: javascript, run: "function add(order) { const row = spent(); row.cents += order.cents; row.update(); }"}
`;
