// Serves the mock CSI driver of Kubernetes' own tests on the socket in the first argument. The mock keeps no data, so
// this program binds a directory below the second argument wherever the mock publishes a volume.
package main

import (
	"context"
	"errors"
	"log"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"k8s.io/kubernetes/test/e2e/storage/drivers/csi-test/mock/service"
)

func intercept(ctx context.Context, request any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if r, ok := request.(*csi.NodeUnpublishVolumeRequest); ok {
		err := syscall.Unmount(r.TargetPath, 0)
		if err != nil && err != syscall.EINVAL && err != syscall.ENOENT {
			return nil, err
		}
	}
	response, err := next(ctx, request)
	if r, ok := request.(*csi.NodePublishVolumeRequest); ok && err == nil {
		err = bind(filepath.Join(os.Args[2], r.VolumeId), r.TargetPath)
	}
	log.Println(filepath.Base(info.FullMethod), "error:", err)
	return response, err
}

func bind(source, target string) error {
	if err := errors.Join(os.MkdirAll(source, 0o755), os.MkdirAll(target, 0o755)); err != nil {
		return err
	}
	a, errSource := os.Stat(source)
	b, errTarget := os.Stat(target)
	if err := errors.Join(errSource, errTarget); err != nil || os.SameFile(a, b) {
		return err
	}
	return syscall.Mount(source, target, "", syscall.MS_BIND, "")
}

func main() {
	mock := service.New(service.Config{
		DriverName: "mock.keelson.io", AttachLimit: 5, NodeExpansionRequired: true, EnableTopology: true,
	})
	server := grpc.NewServer(grpc.UnaryInterceptor(intercept))
	csi.RegisterIdentityServer(server, mock)
	csi.RegisterControllerServer(server, mock)
	csi.RegisterNodeServer(server, mock)
	if err := os.RemoveAll(os.Args[1]); err != nil {
		log.Fatal(err)
	}
	listener, err := net.Listen("unix", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(server.Serve(listener))
}
