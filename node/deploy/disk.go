package deploy

import "context"

// SpareDisk returns the most disk space that any live node has for new code, or nil if one did not answer.
func (s *Instances) SpareDisk(ctx context.Context) *uint64 {
	var most *uint64
	for _, r := range s.spare.Live(ctx, struct{}{}) {
		switch {
		case !s.Cluster.Alive(r.Member.ID):
		case r.Err != nil:
			return nil
		case most == nil || r.Reply > *most:
			most = &r.Reply
		}
	}
	return most
}

func (s *Instances) spareHere(context.Context, struct{}) (uint64, error) {
	return s.Executor.SpareDisk(), nil
}
