module keelson/bench/network

go 1.23
