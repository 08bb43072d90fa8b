// The OpenTelemetry Collector's OTLP receiver. It prints each request that it accepts as one line of OTLP/JSON.
//
//	receiver HOST:PORT CERTIFICATE KEY
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"

	"go.opentelemetry.io/collector/component/componenttest"
	"go.opentelemetry.io/collector/confmap"
	"go.opentelemetry.io/collector/consumer"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/pdata/ptrace"
	"go.opentelemetry.io/collector/receiver/otlpreceiver"
	"go.opentelemetry.io/collector/receiver/receivertest"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func printLine(line []byte, err error) error {
	if err == nil {
		_, err = os.Stdout.Write(append(line, '\n'))
	}
	return err
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	factory := otlpreceiver.NewFactory()
	config := factory.CreateDefaultConfig()
	tls := map[string]any{"cert_file": os.Args[2], "key_file": os.Args[3]}
	protocols := map[string]any{"http": map[string]any{"endpoint": os.Args[1], "tls": tls}}
	must(0, confmap.NewFromStringMap(map[string]any{"protocols": protocols}).Unmarshal(config))
	metrics := must(consumer.NewMetrics(func(_ context.Context, data pmetric.Metrics) error {
		return printLine((&pmetric.JSONMarshaler{}).MarshalMetrics(data))
	}))
	traces := must(consumer.NewTraces(func(_ context.Context, data ptrace.Traces) error {
		return printLine((&ptrace.JSONMarshaler{}).MarshalTraces(data))
	}))
	settings := receivertest.NewNopSettings(factory.Type())
	must(factory.CreateMetrics(ctx, settings, config, metrics))
	// Both signals share one receiver.
	must(0, must(factory.CreateTraces(ctx, settings, config, traces)).Start(ctx, componenttest.NewNopHost()))
	<-ctx.Done()
}
