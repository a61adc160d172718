package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// traffic writes and reads the topic that is named like the prefix, until the process is killed.
// ../shared/python/traffic.py describes its output.
func traffic(_ context.Context, env *Env) (string, Numbers, error) {
	ctx := context.Background()
	fmt.Println("started")
	producer, err := newClient(env)
	if err != nil {
		return "", nil, err
	}
	consumer, err := newClient(env,
		kgo.ConsumeTopics(env.prefix), kgo.ConsumerGroup(env.prefix), kgo.Rack(os.Getenv("KAFKA_RACK")))
	if err != nil {
		return "", nil, err
	}
	go func() {
		for range time.Tick(100 * time.Millisecond) {
			value := strconv.AppendInt(nil, time.Now().UnixMilli(), 10)
			producer.Produce(ctx, &kgo.Record{Topic: env.prefix, Value: value}, func(_ *kgo.Record, err error) {
				if err != nil {
					fmt.Println("error producer:", err)
				} else {
					fmt.Printf("acknowledged %s\n", value)
				}
			})
		}
	}()
	for {
		fetches := consumer.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) { fmt.Println("error consumer:", err) })
		fetches.EachRecord(func(record *kgo.Record) { fmt.Println("read", record.Offset) })
	}
}
