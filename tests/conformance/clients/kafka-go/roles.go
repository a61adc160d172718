package main

import (
	"context"
	"errors"
	"time"

	"github.com/segmentio/kafka-go"
)

func sendNumbers(ctx context.Context, env *Env, name string) error {
	writer := newWriter(env, name, byNumber)
	return SendForever(func(number int) { ReportSent(number, writer.WriteMessages(ctx, numbered(number))) })
}

func readNumbers(ctx context.Context, env *Env, name string) error {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: env.Bootstrap, Topic: name, GroupID: name, MaxWait: 200 * time.Millisecond, CommitInterval: time.Second,
	})
	for {
		message, err := reader.ReadMessage(ctx)
		ReportError("consumer", err) // the reader joins again by itself
		if err == nil {
			ReportRead(message.Value)
		}
	}
}

func describeGroups(ctx context.Context, env *Env, _ string) error {
	connections := &kafka.Transport{}
	defer connections.CloseIdleConnections()
	client := newClient(env)
	client.Transport = connections
	listed, err := client.ListGroups(ctx, &kafka.ListGroupsRequest{})
	if err != nil {
		return err
	}
	if listed.Error != nil || len(listed.Groups) == 0 {
		return listed.Error
	}
	request := &kafka.DescribeGroupsRequest{}
	for _, group := range listed.Groups {
		request.GroupIDs = append(request.GroupIDs, group.GroupID)
	}
	described, err := client.DescribeGroups(ctx, request)
	if err != nil {
		return err
	}
	for _, group := range described.Groups {
		// Only a broker's errors count. The client cannot decode the members of newer clients.
		if code := kafka.Error(0); errors.As(group.Error, &code) {
			return code
		}
	}
	return nil
}
