module minimal-node

go 1.27
