package main

import (
	"context"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func sendNumbers(ctx context.Context, env *Env, name string) error {
	client, err := newClient(env, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	return SendForever(func(number int) {
		record := numbered(name, number)
		record.Partition = int32(number % 3)
		client.Produce(ctx, record, func(_ *kgo.Record, err error) { ReportSent(number, err) })
	})
}

func readNumbers(ctx context.Context, env *Env, name string) error {
	client, err := newClient(env, append(fromStart(name), kgo.ConsumerGroup(name))...)
	if err != nil {
		return err
	}
	for {
		fetches := client.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) { ReportError("consumer", err) })
		fetches.EachRecord(func(record *kgo.Record) { ReportRead(record.Value) })
	}
}

func describeGroups(ctx context.Context, env *Env, _ string) error {
	client, err := newClient(env)
	if err != nil {
		return err
	}
	defer client.Close()
	groups, err := kadm.NewClient(client).DescribeGroups(ctx) // lists them first
	if err != nil {
		return err
	}
	return groups.Error()
}
