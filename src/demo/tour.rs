//! The demo as the user paces it: one incident at a time, and the next only on request.

use serde_json::json;

use super::{
    objects::ObjectKind,
    outage,
    sim::{SECOND, Sim},
    story::{is_api_crashing, publish_blog},
};

struct Incident {
    start: fn(&mut Sim),
    /// Repairs whatever the user has not fixed.
    end: fn(&mut Sim),
}

/// The first incident is the outage with which the demo opens.
const INCIDENTS: [Incident; 4] = [
    Incident {
        start: |sim| {
            outage::break_cache(sim);
            sim.story = vec![(0, outage::wait_for_recovery)];
        },
        end: outage::repair_cache,
    },
    Incident {
        start: |sim| sim.set_image("shop_api", "shop/api:1.9", false),
        end: |sim| {
            if is_api_crashing(sim) {
                sim.set_image("shop_api", "shop/api:1.8", true);
            }
        },
    },
    Incident {
        start: |sim| {
            connect_blog(sim, false);
            publish_blog(sim);
        },
        end: |sim| connect_blog(sim, true),
    },
    // The user can't fix a node, so it comes back by itself.
    Incident {
        start: |sim| {
            sim.set_node_up("node-5", false);
            sim.story = vec![(45 * SECOND, |sim| sim.set_node_up("node-5", true))];
        },
        end: |sim| sim.set_node_up("node-5", true),
    },
];

/// Replaces the timed story, which must still be in its opening outage.
pub(super) fn start(sim: &mut Sim) {
    sim.tour_position = Some(0);
    sim.story = vec![(0, outage::wait_for_recovery)];
}

/// Ends the current incident and starts the next. The first incident follows the last.
pub(super) fn advance(sim: &mut Sim) {
    let Some(position) = sim.tour_position else { return };
    (INCIDENTS[position].end)(sim);
    let next = (position + 1) % INCIDENTS.len();
    sim.tour_position = Some(next);
    sim.story.clear();
    sim.story_next = 0;
    sim.story_started_at = sim.now;
    (INCIDENTS[next].start)(sim);
}

/// Returns true if the disk of `node` is nearly full. That follows the user's first deploy.
pub(super) fn fills_disk(sim: &Sim, node: &str) -> bool {
    let has_deployed = sim.find_service("shop_web").is_some_and(|web| web.previous.is_some());
    sim.tour_position == Some(0) && has_deployed && node == sim.leader()
}

/// Attaches the blog to the proxy's network, or detaches it.
fn connect_blog(sim: &mut Sim, is_connected: bool) {
    let public = json!(sim.object_id_by_name(ObjectKind::Network, "edge_public"));
    let Some(blog) = sim.find_service("shop_blog") else { return };
    let id = blog.id.clone();
    let mut spec = blog.spec.clone();
    let Some(networks) = spec["TaskTemplate"]["Networks"].as_array_mut() else { return };
    if networks.iter().any(|network| network["Target"] == public) == is_connected {
        return;
    }
    networks.retain(|network| network["Target"] != public);
    networks.extend(is_connected.then(|| json!({ "Target": public })));
    sim.update_service(&id, spec, false);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{Faults, Options, story};

    fn wait(sim: &mut Sim, seconds: u64) {
        (0..seconds).for_each(|_| sim.advance(Duration::from_secs(1)));
    }

    /// Returns whether each incident is in effect.
    fn open_incidents(sim: &Sim) -> [bool; 4] {
        let blog = &sim.find_service("shop_blog").unwrap().spec;
        let is_blog_cut_off = blog["Labels"]["traefik.enable"] == "true"
            && blog["TaskTemplate"]["Networks"].as_array().unwrap().len() == 1;
        [
            sim.outage.contains(&sim.now),
            is_api_crashing(sim),
            is_blog_cut_off,
            sim.nodes.values().any(|node| !node.up),
        ]
    }

    fn tour() -> Sim {
        let faults = Faults::default();
        let options = Options { scenario: "story".into(), size: None, seed: 1, faults };
        let mut sim = story::build(&options).unwrap();
        start(&mut sim);
        sim
    }

    #[test]
    fn each_request_replaces_the_open_incident_with_the_next() {
        let mut sim = tour();
        for step in 0..2 * INCIDENTS.len() {
            wait(&mut sim, 30);
            let expected = [0, 1, 2, 3].map(|index| index == step % INCIDENTS.len());
            assert_eq!(open_incidents(&sim), expected, "step {step}");
            advance(&mut sim);
        }
    }

    #[test]
    fn nothing_happens_until_the_user_acts() {
        let mut sim = tour();
        wait(&mut sim, 400);
        assert_eq!(open_incidents(&sim), [true, false, false, false]);
        outage::repair_cache(&mut sim);
        wait(&mut sim, 400);
        assert_eq!(open_incidents(&sim), [false; 4]);
    }
}
