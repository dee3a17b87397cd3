package inspect

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/query"
)

const (
	// maxLinkNotes limits the full links that the status names.
	maxLinkNotes = 3
	// votersQueue is the wait between voters that endangers a leader, whose lease lasts 400 ms.
	votersQueue = 250 * time.Millisecond
	// shortenQueue is the remedy for that.
	shortenQueue = "turn on queue management at that link's router, such as fq_codel or CAKE, or keep the voters at one site"
)

// fullLinks describes the full links from this node, by the name at their other end.
func fullLinks(c *cluster.Cluster) map[string]string {
	links := map[string]string{}
	for node, l := range cluster.FullLinks(c) {
		if m := c.View().Member(node); m != nil {
			links[m.Name] = l.String()
		}
	}
	return links
}

// delayedVoters returns the voters whose votes wait too long on their way from or to this one.
func delayedVoters(c *cluster.Cluster) (names []string) {
	view := c.View()
	if self := view.Member(c.ID()); self == nil || self.Role != clusterpb.Role_ROLE_VOTER {
		return nil
	}
	for node, l := range cluster.FullLinks(c) {
		if m := view.Member(node); m != nil && m.Role == clusterpb.Role_ROLE_VOTER && l.Queue >= votersQueue {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return names
}

// linkNotes names some full links.
func linkNotes(nodes []query.Result[nodeStatus]) (notes []string) {
	for _, r := range nodes {
		for _, to := range slices.Sorted(maps.Keys(r.Reply.FullLinks)) {
			notes = append(notes, fmt.Sprintf("the link from %s to %s is full, so transfers take longer: %s", r.Member.Name, to, r.Reply.FullLinks[to]))
		}
	}
	if more := len(notes) - maxLinkNotes; more > 0 {
		notes = append(notes[:maxLinkNotes], fmt.Sprintf("%d more links are full", more))
	}
	return notes
}
