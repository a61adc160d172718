package main

import (
	"context"
	"maps"
	"slices"

	"github.com/IBM/sarama"
)

func sendNumbers(_ context.Context, env *Env, name string) error {
	producer, err := sarama.NewSyncProducer(env.Bootstrap, manual(newConfig()))
	if err != nil {
		return err
	}
	return SendForever(func(number int) {
		_, _, err := producer.SendMessage(numbered(name, number))
		ReportSent(number, err)
	})
}

type reporter struct{}

func (reporter) Setup(sarama.ConsumerGroupSession) error { return nil }

func (reporter) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (reporter) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		ReportRead(message.Value)
		session.MarkMessage(message, "")
	}
	return nil
}

func readNumbers(ctx context.Context, env *Env, name string) error {
	config := newConfig()
	config.Consumer.Return.Errors = false // the default: the client logs the errors that it retries
	group, err := sarama.NewConsumerGroup(env.Bootstrap, name, config)
	if err != nil {
		return err
	}
	defer group.Close()
	for err == nil {
		err = group.Consume(ctx, []string{name}, reporter{})
	}
	return err
}

func describeGroups(_ context.Context, env *Env, _ string) error {
	admin, err := sarama.NewClusterAdmin(env.Bootstrap, newConfig())
	if err != nil {
		return err
	}
	defer admin.Close()
	listed, err := admin.ListConsumerGroups()
	if err != nil {
		return err
	}
	groups, err := admin.DescribeConsumerGroups(slices.Collect(maps.Keys(listed)))
	for _, group := range groups {
		if group.Err != sarama.ErrNoError {
			return group.Err
		}
	}
	return err
}
