//! The gRPC service through which a Konnectivity server carries the connections of the API server. It has no logic.

tonic::include_proto!("_");
