// Command drivers is a function that queries a service with its usual driver.
package main

import (
	"context"
	"io"
	"net/http"

	"github.com/jackc/pgx/v5"
	"github.com/redis/go-redis/v9"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

func main() { covey.ServeJSON(query) }

func query(ctx context.Context, in struct{ Op, To string }) (answer string, err error) {
	switch in.Op {
	case "postgres":
		conn, err := pgx.Connect(ctx, "postgres://postgres:postgres@"+in.To)
		if err != nil {
			return "", err
		}
		defer conn.Close(ctx)
		err = conn.QueryRow(ctx, "select 'qu' || 'ail'").Scan(&answer)
		return answer, err
	case "redis":
		client := redis.NewClient(&redis.Options{Addr: in.To, MaxRetries: -1, ReadTimeout: -1})
		defer client.Close()
		return client.Echo(ctx, "quail").Result()
	}
	resp, err := http.Get("https://" + in.To)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}
