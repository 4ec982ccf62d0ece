# A web server with an access log, which sends itself requests. RELEASE selects its behavior.
use strict;
use IO::Socket::INET;

my $release = $ENV{RELEASE};
my %status = ('/feed' => $release eq 'feed-fails' ? 500 : 200, '/legacy' => 503);
$| = 1;
print "starting\n";
sleep 8 if $release eq 'slow-start';
my $server = IO::Socket::INET->new(LocalPort => 8080, Listen => 5, ReuseAddr => 1) or die $!;
for (my $round = 1; ; $round++) {
    for my $path (sort keys %status) {
        my $client = IO::Socket::INET->new('127.0.0.1:8080');
        print $client "GET $path?page=$round HTTP/1.1\r\n";
        # skep also connects, to test the published port.
        my $connection = $server->accept;
        $connection = $server->accept until $connection->peerport == $client->sockport;
        my ($request) = <$connection> =~ /(.*)\r/;
        print $connection "HTTP/1.1 $status{$path} Status\r\n\r\n";
        printf qq(127.0.0.1 - - [%s] "%s" %d 0\n), scalar gmtime, $request, $status{$path};
    }
    print "ERROR skipped a corrupt item\n" if $release eq 'one-error' && $round == 18;
    die "lost the queue\n" if $release eq 'dies-later' && $round == 15;
    sleep 1;
}
