package broker

// firstBarrier returns the sequence number of a queue's first live barrier, or 0.
func (l *leaseManager) firstBarrier(queue string) uint64 {
	seq, _, err := l.store.Head(queue, "")
	l.report(err)
	return seq
}

// checkBarrier looks at the barrier of an idle queue. It may have become deliverable, or it may
// have been settled, which lets the scan continue.
func (l *leaseManager) checkBarrier(q *queueState) {
	if q.barrier == 0 || len(q.leases)+len(q.ready) > 0 {
		return
	}
	if first := l.firstBarrier(q.name); first == q.barrier {
		l.rescan(q, first)
	} else {
		q.moveBarrier(first)
	}
}

// waitAtBarrier takes a line out of its ring until the barrier is gone.
func (w *waitingRoom) waitAtBarrier(ln *line) {
	ln.leave()
	if w.atBarrier == nil {
		w.atBarrier = map[*line]bool{}
	}
	w.atBarrier[ln] = true
}

// moveBarrier replaces a barrier that is gone with the next one, or 0.
func (q *queueState) moveBarrier(next uint64) {
	q.barrier = next
	for ln := range q.atBarrier {
		if ln.more {
			q.enter(ln)
		}
	}
	q.atBarrier = nil
}

// clearsBarrier reports whether the queue's barrier lets a message be delivered now.
func (l *leaseManager) clearsBarrier(q *queueState, seq uint64) bool {
	if seq != q.barrier || len(q.leases)+len(q.ready) > 0 {
		return seq < q.barrier
	}
	first, err := l.store.Waiting(q.name, 0, 1)
	l.report(err)
	return len(first) > 0 && first[0].GetSeq() == seq
}
