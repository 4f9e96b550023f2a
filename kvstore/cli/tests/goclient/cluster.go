package main

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// changeMembers sends a request that changes the membership, once the leader is ready for one.
//
// etcd's leader silently drops such a change while it has not applied the previous one, which a follower may already
// have acknowledged. A linearizable read is confirmed in a later round of the leader's loop, so it waits for that.
func changeMembers[Request, Response any](
	w *world, step string, send func(context.Context, Request, ...grpc.CallOption) (Response, error), request Request,
) {
	w.revision()
	call(w, step, send, request)
}

func clusterPart(w *world) {
	c := pb.NewClusterClient(w.conn)
	m := pb.NewMaintenanceClient(w.conn)
	all := call(w, "list", c.MemberList, &pb.MemberListRequest{})
	call(w, "list linearizably", c.MemberList, &pb.MemberListRequest{Linearizable: true})
	var self *pb.Member
	id := uint64(0)
	w.bounded(func(ctx context.Context) {
		r, err := m.Status(ctx, &pb.StatusRequest{})
		if err != nil {
			fail("status", err)
		}
		id = r.Header.MemberId
	})
	for _, member := range all.GetMembers() {
		if member.ID == id {
			self = member
		}
	}
	changeMembers(w, "add nothing", c.MemberAdd, &pb.MemberAddRequest{})
	changeMembers(w, "add an empty URL", c.MemberAdd, &pb.MemberAddRequest{PeerURLs: []string{""}})
	changeMembers(w, "add garbage", c.MemberAdd, &pb.MemberAddRequest{PeerURLs: []string{"frob"}})
	changeMembers(w, "add without a port", c.MemberAdd, &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1"}})
	changeMembers(w, "add with a path", c.MemberAdd, &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:1/x"}})
	changeMembers(w, "add a scheme that is none", c.MemberAdd, &pb.MemberAddRequest{PeerURLs: []string{"ftp://127.0.0.1:1"}})
	changeMembers(w, "remove nobody", c.MemberRemove, &pb.MemberRemoveRequest{ID: 7})
	changeMembers(w, "remove zero", c.MemberRemove, &pb.MemberRemoveRequest{})
	changeMembers(w, "promote nobody", c.MemberPromote, &pb.MemberPromoteRequest{ID: 7})
	changeMembers(w, "promote a voter", c.MemberPromote, &pb.MemberPromoteRequest{ID: id})
	changeMembers(w, "update nobody", c.MemberUpdate, &pb.MemberUpdateRequest{ID: 7, PeerURLs: []string{"http://127.0.0.1:1"}})
	// An update without URLs, or to garbage, is taken by a real etcd, and then its peers fail: it is not asked here.
	changeMembers(w, "update to the same", c.MemberUpdate, &pb.MemberUpdateRequest{ID: id, PeerURLs: self.GetPeerURLs()})
	for _, member := range all.GetMembers() {
		if member.ID != id {
			changeMembers(w, "update to another's", c.MemberUpdate, &pb.MemberUpdateRequest{ID: id, PeerURLs: member.PeerURLs})
		}
	}
	call(w, "list at the end", c.MemberList, &pb.MemberListRequest{Linearizable: true})
}
