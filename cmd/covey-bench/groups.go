package main

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// groups scrapes a gauge from a node and returns its value for each Raft group. It
// sleeps first, because frequent scrapes would distort a running measurement.
func (c *nodes) groups(ctx context.Context, m *member, gauge string) (map[string]float64, error) {
	time.Sleep(50 * time.Millisecond)
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+m.api+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+c.token)
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	values := map[string]float64{}
	lines := bufio.NewScanner(res.Body)
	for lines.Scan() {
		rest, ok := strings.CutPrefix(lines.Text(), "covey_group_"+gauge+`{group="`)
		if group, value, found := strings.Cut(rest, `"} `); ok && found {
			if values[group], err = strconv.ParseFloat(value, 64); err != nil {
				return nil, fmt.Errorf("read %s of %s: %w", gauge, m.name, err)
			}
		}
	}
	return values, lines.Err()
}

// groupLeader waits until all members are voters in a Raft group and returns its
// leader.
func (c *nodes) groupLeader(ctx context.Context, group string) (leader *member, err error) {
	return leader, await(ctx, 60*time.Second, func() error {
		leader = nil
		for _, m := range c.members {
			leads, err := c.groups(ctx, m, "leads")
			if err != nil {
				return err
			}
			if leads[group] == 1 {
				leader = m
			}
		}
		if leader == nil {
			return fmt.Errorf("group %s has no leader", group)
		}
		voters, err := c.groups(ctx, leader, "voters")
		if err == nil && int(voters[group]) != len(c.members) {
			err = fmt.Errorf("%v of %d nodes vote in %s", voters[group], len(c.members), group)
		}
		return err
	})
}
