# A client does not look for its log on a member that has returned at another address.
# in node/src/driver/route
# with --cluster
s/true => holder\.addresses != last\.addresses(),/true => false,/
