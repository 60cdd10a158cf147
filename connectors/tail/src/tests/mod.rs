//! Followers on a simulated [`disk`], with a simulated channel, in a [`world`] that a seed decides.

mod disk;
mod drain;
mod formats;
mod histories;
mod limits;
mod names;
mod own_loop;
mod rows;
mod scripts;
mod world;
